package textfmt

import (
	"regexp"
	"strings"
)

var urlPassword = regexp.MustCompile(`(://[^\s:/?#"']*:)[^\s/?#"']+@`)

var queryCredential = regexp.MustCompile(`(?i)([?&](?:key|sig|[\w-]*(?:api[_-]?key|token|secret|password|signature))=)[^\s&#"')]+`)

// WithoutPasswords masks those in URLs, as net/url does, and the usual credentials of a query. An error about a connection often quotes its URL.
func WithoutPasswords(text string) string {
	if strings.Contains(text, "?") {
		text = queryCredential.ReplaceAllString(text, "${1}xxxxx")
	}
	if !strings.Contains(text, "@") {
		return text
	}
	return urlPassword.ReplaceAllString(text, "${1}xxxxx@")
}
