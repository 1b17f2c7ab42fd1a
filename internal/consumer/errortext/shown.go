package errortext

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// ForLogs returns the text of [Of] without credentials, for logs and health reports.
func ForLogs(err error) string {
	text, _ := Of(err)
	return textfmt.WithoutCredentials(text)
}

// Credentials are the secrets in the headers of a message, which an error's text may quote. They are one string, with
// one on each line, so that a struct that has them stays comparable.
type Credentials string

// CredentialsOf collects the values of the headers whose names suggest a credential.
func CredentialsOf(headers map[string]any) Credentials {
	var values []string
	for name, value := range headers {
		if strings.HasPrefix(name, broker.HeaderPrefix) || !textfmt.IsCredentialName(name) {
			continue
		}
		switch value := value.(type) {
		case string:
			values = append(values, textfmt.CredentialsOfHeader(value)...)
		case []byte:
			values = append(values, textfmt.CredentialsOfHeader(string(value))...)
		}
	}
	slices.Sort(values)
	return Credentials(strings.Join(values, "\n"))
}

// Mask takes these and all other credentials out of a text.
func (c Credentials) Mask(text string) string {
	return textfmt.WithoutCredentials(text, strings.Split(string(c), "\n")...)
}

// MaskJSON is like Mask, for the strings of a decoded JSON value. It changes value.
func (c Credentials) MaskJSON(value any) any {
	return textfmt.JSONWithoutCredentials(value, strings.Split(string(c), "\n")...)
}
