package main

import (
	"testing"

	"github.com/holdfast-mq/holdfast"
)

func TestANegativeAmountIsParkedAtOnce(t *testing.T) {
	err := placed(t.Context(), nil, Order{ID: "a", Cents: -5}, &holdfast.Message{})
	if got := (holdfast.Policy{}).Outcome(err, 1).Kind; got != holdfast.EventParked {
		t.Errorf("the order is %s", got)
	}
}
