package postgres

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// claimAs takes lane 1 from whoever has it, settles what was left there, and claims.
func claimAs(t *testing.T, s store.Outbox, relay string, c store.Claim) []store.Row {
	t.Helper()
	standing, err := s.Beat(t.Context(), store.Relay{ID: relay})
	must(t, err)
	c.Destination, c.Limit = newEntry(1).Destination, 10
	c.Leases, err = s.Take(t.Context(), relay, standing.Leases[1:2])
	must(t, err)
	_, err = s.Look(t.Context(), relay, c.Leases)
	must(t, err)
	rows, err := s.Claim(t.Context(), c)
	must(t, err)
	return rows
}

func TestLeaveAllOutlivesItsRelay(t *testing.T) {
	for _, strict := range []bool{false, true} {
		p, s := migrated(t)
		e := newEntry(1)
		e.OrderingKey = "a"
		p.add(t, e)
		claimAs(t, s, "dead", store.Claim{LeaveAll: true, Strict: strict})
		claimAs(t, s, "next", store.Claim{})
		row, err := s.Row(t.Context(), e.ID)
		if err != nil || row.State != store.Failed || row.Holds != strict {
			t.Errorf("strict %v: the row is %s, holds %v: %v", strict, row.State, row.Holds, err)
		}
	}
}

//nolint:staticcheck // it tests deprecated methods
func TestDeprecatedStuckFailAndWait(t *testing.T) {
	p, s := migrated(t)
	e := newEntry(1)
	p.add(t, e)
	token := claimAs(t, s, "r", store.Claim{})[0].Token
	stuck := func(age time.Duration, alive string, want, wantTotal int) {
		t.Helper()
		if rows, total, err := s.Stuck(t.Context(), age, []string{alive}, 10); err != nil || len(rows) != want || total != wantTotal {
			t.Errorf("%d of %d rows, want %d of %d: %v", len(rows), total, want, wantTotal, err)
		}
	}
	stuck(time.Hour, "other", 0, 0)
	stuck(-time.Hour, "other", 1, 1)
	stuck(-time.Hour, "r", 0, 1)
	for i, with := range []int64{token + 1, token, token} {
		if moved, err := s.Fail(t.Context(), e.ID, with, store.ClassUnknown, "no answer", time.Minute); err != nil || moved != (i == 1) {
			t.Errorf("call %d: %v, %v", i, moved, err)
		}
	}
	stuck(-time.Hour, "r", 1, 1)
	must(t, s.Wait(t.Context(), 24*time.Hour))
}

//nolint:staticcheck // it tests a deprecated method and its fields
func TestDeprecatedRedrive(t *testing.T) {
	_, s := migrated(t)
	ctx, id, refused := t.Context(), newEntry(1).ID, errors.New("refused")
	must(t, s.WithInbox(ctx, func(tx store.InboxTx) error {
		return tx.(store.SetAsideTx).PutAside(ctx, store.Aside{ID: id, Consumer: "billing", Reason: "early"})
	}))
	if sent, err := s.Redrive(ctx, id, func(store.Aside) error { return refused }); sent || !errors.Is(err, refused) {
		t.Errorf("a refusal: %v, %v", sent, err)
	}
	if a, err := s.Aside(ctx, id); err != nil || a.Redrives != 1 || a.RedrivenAt.IsZero() {
		t.Errorf("%d tries, at %v: %v", a.Redrives, a.RedrivenAt, err)
	}
	for _, want := range []bool{true, false} {
		if sent, err := s.Redrive(ctx, id, func(store.Aside) error { return nil }); sent != want || err != nil {
			t.Errorf("got %v, %v, want %v", sent, err, want)
		}
	}
}
