package rabbitmq

import (
	"strings"
	"testing"
)

// FuzzParseURL: whatever characters stand before it unescaped, no password is in an error or in what is printed of a
// broker.
func FuzzParseURL(f *testing.F) {
	f.Add("", "@rabbit/prod")
	f.Add("%2F", "@[::1]:5672/a%2Fb?certfile=x")
	f.Fuzz(func(t *testing.T, before, after string) {
		const secret = "hunter2"
		if !strings.HasPrefix(after, "@") || strings.Contains(after, secret) {
			return // the password does not end here
		}
		e, err := parseURL("amqp://svc:" + before + secret + after)
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the error has the password: %v", err)
		}
		if err == nil && strings.Contains(e.String(), secret) {
			t.Errorf("the password is printed: %v", e)
		}
	})
}
