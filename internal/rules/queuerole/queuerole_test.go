package queuerole

import (
	"testing"
	"time"
)

func TestFamilyIsEmptyForAStableName(t *testing.T) {
	for name, want := range map[string]string{
		"config/pod-594ed04a-b226-4c2e-9b0e-a79f0cdecc7f": "config/pod-*",
		"cache.web-7d9f8b6c5-x2k4p.events":                "cache.web-*.events",
		"billing-invoices-email":                          "",
		"orders-2027-01-01":                               "",
	} {
		if got := Family(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

func TestRetryDelayComesFromTheNameOfTheTopic(t *testing.T) {
	for queue, want := range map[string]time.Duration{
		"mails-retry-240000/mailer": 4 * time.Minute,
		"mails.retry.10m/mailer":    10 * time.Minute,
		"mails-retry-0/mailer":      UnknownDelay,
		"mails-retry-999999999h/a":  0,
		"mails/mailer-retry-240000": 0,
		"payment-retry/worker":      0,
		"mails-retry-240000":        0,
	} {
		if got := RetryDelay(queue); got != want {
			t.Errorf("%s: %v, want %v", queue, got, want)
		}
	}
}
