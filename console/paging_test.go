package console

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestPagesOfTheAPIHaveEachItemOnce(t *testing.T) {
	s := newTokenSite(t)
	in, err := s.store.Intake(t.Context(), "main", "orders.parked")
	if err != nil {
		t.Fatal(err)
	}
	var all []*broker.Stored
	for i, text := range []string{"bank is down", "no such file", "disk is full", "access denied", "timeout"} {
		c := &broker.Capture{ID: fmt.Sprint("c", i), Attempt: 1, Reason: broker.ReasonExhausted, Error: text, Origin: broker.Origin{Queue: "orders"}}
		all = append(all, &broker.Stored{Queue: "orders.parked", Capture: c, Message: &broker.Message{Origin: c.Origin}})
	}
	if err := in.Keep(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	if err := s.store.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	seen, pages := map[string]int{}, 0
	for from := int64(0); pages == 0 || from != 0; pages++ {
		var page struct {
			Failures []struct{ ID string }
			Next     int64
		}
		s.ask("anna/", fmt.Sprint("GET /failures?size=2&from=", from), http.StatusOK, &page)
		for _, g := range page.Failures {
			seen[g.ID]++
		}
		from = page.Next
	}
	if len(seen) != len(all) || pages != 3 {
		t.Errorf("%d pages have %v", pages, seen)
	}
	s.ask("anna/", "GET /failures?from=99999999999", http.StatusOK, nil)
	for _, list := range []string{"failures", "messages", "plans", "audit"} {
		for _, size := range []string{"0", "1001", "x"} {
			s.ask("anna/", "GET /"+list+"?size="+size, http.StatusBadRequest, nil)
		}
	}
}
