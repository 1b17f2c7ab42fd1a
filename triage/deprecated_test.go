package triage_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// staleListing lists a row that is gone before the others.
type staleListing struct{ *asideSpy }

func (s staleListing) Asides(_ context.Context, f store.AsideFilter) ([]store.Aside, error) {
	return append([]store.Aside{{ID: "gone"}}, s.rows...)[:f.Limit], nil
}

func TestDeprecated_Redrive_stops_at_the_first_failure(t *testing.T) {
	y, b := newAsideSpy(9), membroker.New()
	defer b.Close()
	b.DeclareQueue("orders")
	y.rows[2].Queue = "nowhere"
	calls := 0
	id, done, err := triage.Redrive(t.Context(), staleListing{y}, b, triage.RedriveOptions{
		AsideFilter: store.AsideFilter{Limit: 5}, Moved: func(triage.Redriven) { calls++ },
	})
	if !errors.Is(err, broker.ErrUnrouted) || done != (triage.Redriven{Total: 5, Moved: 2, Gone: 1}) || calls != 3 || !slices.Equal(y.removed, []string{"0", "1"}) {
		t.Errorf("%+v after %d calls, removed %v: %v", done, calls, y.removed, err)
	}
	if sent := b.Messages("orders"); len(sent) != 2 || id == "" || triage.ReplayID(&sent[0]) != id || triage.ReplayID(&sent[1]) != id {
		t.Errorf("replay %q sent %+v", id, sent)
	}
}

func TestDeprecated_Reasons(t *testing.T) {
	if got := strings.Join(triage.Reasons(), ", "); got != broker.ReasonList() {
		t.Error(got)
	}
}

func TestDeprecated_Entry_has_NotBefore(t *testing.T) {
	at := time.Unix(1_700_000_000, 0)
	m := &broker.Stored{Message: &broker.Message{}, Capture: &broker.Capture{NotBefore: at}} //nolint:staticcheck // the deprecated field is under test
	if got := triage.NewEntry(m, triage.Detail{}).NotBefore; !got.Equal(at) {
		t.Error(got)
	}
}
