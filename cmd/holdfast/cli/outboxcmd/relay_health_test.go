package outboxcmd

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/outbox"
)

func TestRelayHealthHidesErrorTexts(t *testing.T) {
	const why = "connection refused"
	h := newRelayHealth(outbox.RelayStatus{Err: errors.New(why), Destinations: []outbox.DestinationStatus{{Err: errors.New(why)}}}).withoutErrorTexts()
	if said := fmt.Sprint(h); strings.Contains(said, why) {
		t.Errorf("of a relay: %s", said)
	}
}
