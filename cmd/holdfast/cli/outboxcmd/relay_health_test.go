package outboxcmd

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store"
)

func TestDeprecatedRelayFieldOfStatus(t *testing.T) {
	relay, err := outbox.NewRelay(outbox.RelayConfig{Outbox: struct{ store.Outbox }{}, Broker: struct{ broker.Publisher }{}})
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	relayHandler(relay).ServeHTTP(w, httptest.NewRequest("GET", "/status", nil))
	if body := w.Body.String(); strings.Count(body, `"books":`) != 2 || !strings.Contains(body, `"relay":`) {
		t.Error(body)
	}
}

func TestRelayHealthHidesErrorTexts(t *testing.T) {
	const why = "connection refused"
	h := newRelayHealth(outbox.RelayStatus{Err: errors.New(why), Destinations: []outbox.DestinationStatus{{Err: errors.New(why)}}}).withoutErrorTexts()
	if said := fmt.Sprint(h); strings.Contains(said, why) {
		t.Errorf("of a relay: %s", said)
	}
}
