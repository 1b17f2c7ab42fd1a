package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func TestTheOverviewSaysThatOnlyANameSuggestsFailures(t *testing.T) {
	t.Parallel()
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	look := func() Look {
		return Look{Broker: "main", Untaken: []Untaken{{Queue: "payment.failed", Messages: 9, MayBeLive: true}}, Refused: []string{"payment.failed"}}
	}
	page := doRequest(newHandler(t, Broker{Name: "main", Driver: b, Look: look}), "reader", http.MethodGet, "").Body.String()
	for _, want := range []string{"only its name suggests failures", "Serve has refused to take it"} {
		if !strings.Contains(page, want) {
			t.Errorf("the overview does not say %q", want)
		}
	}
	for _, claim := range []string{"9 failed", "failed, and the store", "To take them", "Add it to the file"} {
		if strings.Contains(page, claim) {
			t.Errorf("the overview says %q", claim)
		}
	}
}
