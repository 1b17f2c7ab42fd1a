package queuename

import "testing"

func TestNames(t *testing.T) {
	type reading struct {
		failures, unmistakablePattern bool
		source, owner                 string
	}
	for name, want := range map[string]reading{
		"orders":                   {},
		"terror":                   {},
		"error-reports":            {source: "reports"},
		"trial.expired":            {source: "trial"},
		"orders.dlq":               {true, true, "orders", "orders"},
		"orders.DLT":               {true, true, "orders", "orders"},
		"OrdersDLQ":                {true, true, "", ""},
		"orders-dlt-billing":       {true, true, "orders", ""},
		"orders.dlq.v1":            {true, true, "orders", ""},
		"orders-dead-letter-queue": {true, true, "orders", ""},
		"dead-letter-topic-orders": {true, true, "orders", ""},
		"dead_messages":            {true, true, "", ""},
		"payment.failed.dlq":       {true, true, "payment.failed", "payment.failed"},
		"orders_error":             {true, false, "orders", "orders"},
		"error.orders.billing":     {true, false, "orders.billing", "orders.billing"},
		"errorQueue":               {failures: true},
		"ordersFailed":             {failures: true},
		"failed_jobs":              {true, false, "jobs", ""},
		"mail.quarantine":          {true, false, "mail", ""},
		"default.XQ":               {true, false, "default", ""},
		"payment.failed.queue":     {true, false, "payment", ""},
		"orders-failed.fifo":       {true, false, "", ""},
	} {
		if got := (reading{ForFailures(name), Unmistakable(name), Source(name), Owner(name)}); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestGuesses_lead_back_to_their_source(t *testing.T) {
	for _, name := range Guesses("shop.orders") {
		if !ForFailures(name) || !NamedAfter(name, "shop.orders") {
			t.Errorf("%s is not recognised", name)
		}
	}
}
