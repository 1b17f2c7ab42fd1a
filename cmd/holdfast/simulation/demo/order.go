package demo

import (
	"encoding/json"
	"fmt"
)

// order is the message payload.
type order struct {
	ID        string  `json:"id"`
	Amount    float64 `json:"amount"`
	Currency  string  `json:"currency"`
	Warehouse string  `json:"warehouse"`
	Test      bool    `json:"test,omitempty"`
}

// These values make an order fail in the demo's service.
const (
	unknownCurrency = "SEK"   // a bug: the service has no exchange rate for it, until the demo fixes that
	busyWarehouse   = "north" // its stock is locked, so that the first two attempts fail
	limitedCurrency = "USD"   // its bank refuses the first call
)

// firstWithBug is the number of the first order in the unknown currency.
const firstWithBug = 7

// idOf is the id of the n-th order, counted from 1.
func idOf(n int) string { return fmt.Sprintf("order-%03d", n) }

// bodyOf returns the payload of the n-th order. It depends on n alone, so a restarted shop sends the same orders. The
// failures repeat every 40 orders, and the amounts are arbitrary.
func bodyOf(n int) []byte {
	o := order{ID: idOf(n), Amount: 5 + float64(n*37%200) + 0.9, Currency: "EUR", Warehouse: "south"}
	switch n % 20 {
	case 4, 11:
		o.Warehouse = busyWarehouse
	case firstWithBug:
		o.Currency = unknownCurrency
	case 13:
		o.Currency = limitedCurrency
	case 16:
		o.Test = n%40 == 16 // every second time; the service discards test orders
	case 18:
		return malformedBody(o, n%40 == 18) // truncated every second time
	}
	body, _ := json.Marshal(o) // strings and a number always marshal
	return body
}

// malformedBody encodes o as a faulty release of the shop would, with the amount as text. If truncate is true, it also
// cuts the JSON in half.
func malformedBody(o order, truncate bool) []byte {
	body := fmt.Appendf(nil, `{"id":%q,"amount":"%.2f","currency":%q,"warehouse":%q}`, o.ID, o.Amount, o.Currency, o.Warehouse)
	if truncate {
		return body[:len(body)/2]
	}
	return body
}

// textOrder decodes an order whose amount may be text. The service uses it during [Demo.KeepRunning].
type textOrder struct {
	order
	Amount json.Number `json:"amount"`
}
