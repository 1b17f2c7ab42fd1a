package errortext

import (
	"regexp"
	"strings"
)

var urlPassword = regexp.MustCompile(`(://[^\s:/?#"']*:)[^\s/?#"']+@`)

// WithoutPasswords masks those in URLs, as net/url does. An error about a connection often quotes its URL.
func WithoutPasswords(text string) string {
	if !strings.Contains(text, "@") {
		return text
	}
	return urlPassword.ReplaceAllString(text, "${1}xxxxx@")
}
