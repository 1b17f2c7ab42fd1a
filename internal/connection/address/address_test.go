package address

import (
	"errors"
	"strings"
	"testing"
)

func TestParseAcceptsValidURLs(t *testing.T) {
	t.Parallel()
	for raw, shown := range map[string]string{
		"amqp://svc:hunter2@rabbit:5672/orders":        "amqp://rabbit:5672",
		"amqp://svc:%2Fhunter2%3F%23%40%25@rabbit":     "amqp://rabbit",
		"amqp://svc:hunter2@at@rabbit":                 "amqp://rabbit",
		"https://hunter2@proxy/hunter2?token=hunter2":  "https://proxy",
		"postgres://svc:password=@db/x?password=y":     "postgres://db",
		"nats://hunter2@[::1]:4222":                    "nats://[::1]:4222",
		"postgres://svc:hunter2@a:1,b:2/db?user=x%40y": "postgres://a:1,b:2",
	} {
		u, err := Parse(raw)
		if err != nil {
			t.Errorf("%s: %v", raw, err)
			continue
		}
		if got := Show(u); got != shown {
			t.Errorf("%s is shown as %s, want %s", raw, got, shown)
		}
	}
}

func TestParseRefusesAPasswordThatSplitsTheURL(t *testing.T) {
	t.Parallel()
	for _, password := range []string{"/hunter2", "?hunter2", "#hunter2", "12/hunter2", "12?hunter2", "12#hunter2", "x@y/hunter2", "//hunter2"} {
		for _, raw := range []string{"amqp://svc:" + password + "@rabbit/prod", "http://" + password + "@rabbit", "amqp:svc:" + password + "@rabbit"} {
			if _, err := Parse(raw); !errors.Is(err, errSplit) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%s: %v", raw, err)
			}
		}
	}
}

func TestParseErrorsDoNotQuoteTheURL(t *testing.T) {
	t.Parallel()
	for _, password := range []string{"%zzhunter2", "hunter2%", "hunter2 two", "hunter2\ntwo", "hunter2\x00", "[hunter2", "hunter2|\""} {
		if _, err := Parse("amqp://svc:" + password + "@rabbit"); !errors.Is(err, ErrUnreadable) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", password, err)
		}
	}
}
