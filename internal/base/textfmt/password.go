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

var (
	namedCredential = regexp.MustCompile(`(?i)((?:password|passwd|pwd|secret|token|api[_-]?key)(?:\s*=|["']\s*:)\s*)(?:'[^']*'|"[^"]*"|[^\s;&,)]+)`)
	authorization   = regexp.MustCompile(`(?i)(\bBearer\s+|Authorization\W+Basic\s+)[\w.~+/=-]+`)
)

// WithoutCredentials also masks those of a connection string, of printed settings and of an Authorization header.
// It is not for a message's error, whose text decides its group.
func WithoutCredentials(text string) string {
	text = namedCredential.ReplaceAllString(WithoutPasswords(text), "${1}xxxxx")
	return authorization.ReplaceAllString(text, "${1}xxxxx")
}
