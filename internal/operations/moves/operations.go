package moves

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file has triage's operations, each behind the checker.

func (g *Checker) veto(ctx context.Context) triage.Veto {
	return func(m *broker.Stored, a broker.Action) (string, error) { return g.Admit(ctx, m, a) }
}

func (g *Checker) messageVeto(ctx context.Context) triage.Veto {
	return func(m *broker.Stored, a broker.Action) (string, error) { return g.AdmitMessage(ctx, m, a) }
}

// after lets a caller's own veto, which may be nil, speak first.
func after(own, check triage.Veto) triage.Veto {
	if own == nil {
		return check
	}
	return func(m *broker.Stored, a broker.Action) (string, error) {
		if why, err := own(m, a); why != "" || err != nil {
			return why, err
		}
		return check(m, a)
	}
}

// BeginCount is for the rehearsals of one move from several queues. Until end, the checker remembers what they would send,
// so that an original with a letter in each counts once.
func (g *Checker) BeginCount() (end func()) {
	if g.DryRun || g.counting {
		return func() {}
	}
	g.counting = true
	sent := g.copies.snapshot()
	freeRoom := g.countOnly()
	return func() { // the real run sees the same messages again
		freeRoom()
		g.copies.restore(sent)
		g.counting = false
	}
}

// Rehearse is [triage.Rehearse]. Pass its counts to [Checker.Expect]. Moved includes the letters that share a copy.
func (g *Checker) Rehearse(ctx context.Context, s broker.Sifter, p triage.Place, o triage.ReplayOptions, would func(*broker.Stored)) (triage.Outcome, error) {
	defer g.BeginCount()()
	o.Veto = after(o.Veto, g.withChange(g.messageVeto(ctx), false))
	shared := 0
	o.Refused = g.unlessShared(o.Refused, func(m *broker.Stored) {
		shared++
		would(m)
	})
	o.Risks.CheckedByVeto = true
	outcome, err := triage.Rehearse(ctx, s, p, o, would)
	outcome.Refused -= shared
	outcome.Moved += shared
	return outcome, err
}

// unlessShared reports no refusal for a letter that is replayed by the copy of another.
func (g *Checker) unlessShared(refused func(triage.Refusal), shared func(*broker.Stored)) func(triage.Refusal) {
	return func(r triage.Refusal) {
		if g.copies.leavesWithItsCopy(r.Message) {
			shared(r.Message)
		} else if refused != nil {
			refused(r)
		}
	}
}

// Replay is [triage.Replay], followed by [Checker.RemoveCopies].
func (g *Checker) Replay(ctx context.Context, s broker.Sifter, p triage.Place, o triage.ReplayOptions) (outcome triage.Outcome, removed map[string]int, err error) {
	var admitted, shared int
	own := o.Veto
	o.Veto = func(m *broker.Stored, a broker.Action) (string, error) {
		why, err := g.Admit(ctx, m, a)
		if why == "" && err == nil {
			admitted++
		}
		return why, err
	}
	if g.Change != nil {
		o.Veto = g.withChange(o.Veto, true)
		s = sift.EditingSifter{Sifter: s}
	}
	o.Veto = after(own, o.Veto)
	o.Refused = g.unlessShared(o.Refused, func(*broker.Stored) { shared++ })
	failed := o.Failed
	o.Failed = func(m *broker.Stored, err error) {
		g.Failed(m)
		if failed != nil {
			failed(m, err)
		}
	}
	o.Risks.CheckedByVeto = true
	_, outcome, err = triage.Replay(ctx, s, p, o)
	if outcome.Moved+outcome.Failed != admitted {
		g.ForgetSent()
	}
	removed, unfinished := g.RemoveCopies(ctx)
	shared = min(shared, removed[p.Queue])
	outcome.Refused -= shared
	outcome.Moved += shared
	return outcome, removed, errors.Join(err, unfinished)
}

// Edit is [triage.EditAndReplay], followed by [Checker.RemoveCopies]. It checks the target between compose, which may take
// long, and confirm.
func (g *Checker) Edit(
	ctx context.Context, b triage.Importer, p triage.Place, ref string, o triage.ReplayOptions,
	compose func(*broker.Stored) (triage.Edit, error), confirm func() error,
) (m *broker.Stored, removed map[string]int, err error) {
	defer g.countOnly()() // Expect counts again
	o.Veto = g.messageVeto(ctx)
	o.Risks.CheckedByVeto = true
	m, err = triage.EditAndReplay(ctx, b, p, ref, o, func(m *broker.Stored) (triage.Edit, error) {
		edit, err := compose(m)
		if err == nil {
			for _, t := range g.targets { // it has measured the original
				t.seenBytes += t.seen * int64(len(edit.Body)-len(m.Message.Body))
			}
			err = g.Expect(ctx, o.Queue, 1)
		}
		if err == nil {
			err = confirm()
		}
		return edit, err
	})
	if err == nil {
		removed, err = g.RemoveCopies(ctx)
	}
	return m, removed, err
}

// Resume is [triage.Resume].
func (g *Checker) Resume(ctx context.Context, s broker.Sifter, p triage.Place, queue string, b triage.Bounds) (triage.Outcome, error) {
	b.Veto = g.veto(ctx)
	b.Risks.CheckedByVeto = true
	return triage.Resume(ctx, s, p, queue, b)
}

// Discard is [triage.Discard].
func (g *Checker) Discard(ctx context.Context, s broker.Sifter, p triage.Place, b triage.Bounds) (triage.Outcome, error) {
	b.Veto = g.veto(ctx)
	return triage.Discard(ctx, s, p, b)
}

// Export is [triage.Export].
func (g *Checker) Export(ctx context.Context, s broker.Sifter, p triage.Place, b triage.Bounds, w io.Writer, remove bool) (triage.Outcome, error) {
	b.Veto = g.veto(ctx)
	return triage.Export(ctx, s, p, b, w, remove)
}

// Import is [triage.Import]. Pass the counts of a dry run to [Checker.Expect].
func (g *Checker) Import(ctx context.Context, b triage.Importer, r io.Reader, o triage.ImportOptions) (triage.Imported, error) {
	admit := g.Admit
	if o.DryRun {
		admit = g.AdmitMessage
		defer g.countOnly()()
	}
	o.Veto = func(m *broker.Stored, a broker.Action) (string, error) {
		t, err := g.target(ctx, a.Target.Queue)
		if err != nil {
			return "", err
		}
		if a.Fresh || t.Name != m.Queue && !g.keepsFailures(t.Name, triage.Source(m)) {
			t.kind = queues.Replay
		}
		return admit(ctx, m, a)
	}
	o.Risks.CheckedByVeto = true
	return triage.Import(ctx, b, r, o)
}

func (g *Checker) keepsFailures(queue, source string) bool {
	if places, can := g.Driver.(broker.Places); can {
		if parked, _ := places.ParkedPlace(source); queue == parked || queue == places.HoldPlace(source) {
			return true
		}
	}
	return queuename.ForFailures(queue)
}

// Publisher publishes only what its checker admits. It is for messages that are in no queue, such as those set aside.
type Publisher struct {
	checker *Checker
	next    broker.Publisher
}

// Publisher puts the checker before p.
func (g *Checker) Publisher(p broker.Publisher) Publisher { return Publisher{g, p} }

// Publish implements [broker.Publisher].
func (p Publisher) Publish(ctx context.Context, to broker.Target, m *broker.Message) error {
	if err := p.admit(ctx, to, m); err != nil || p.checker.DryRun {
		return err
	}
	return p.next.Publish(ctx, to, m)
}

// PublishMany implements [broker.Serial].
func (p Publisher) PublishMany(ctx context.Context) (broker.Send, func()) {
	if p.checker.DryRun {
		return broker.PublishMany(ctx, struct{ broker.Publisher }{p})
	}
	send, end := broker.PublishMany(ctx, p.next)
	return func(to broker.Target, m *broker.Message) (func() error, error) {
		if err := p.admit(ctx, to, m); err != nil {
			return nil, err
		}
		return send(to, m)
	}, end
}

func (p Publisher) admit(ctx context.Context, to broker.Target, m *broker.Message) error {
	// With a reason, it counts as Holdfast's own: the headers of other libraries are older.
	stored := &broker.Stored{Message: m, Capture: &broker.Capture{Origin: m.Origin, Reason: broker.ReasonVerdict}}
	why, err := p.checker.Admit(ctx, stored, broker.Action{Verb: broker.VerbCopy, Target: to, Fresh: true})
	if why != "" {
		return fmt.Errorf("%w: %s", broker.ErrRefused, why)
	}
	return err
}

// ReplayAsides is [triage.ReplayAsides].
func ReplayAsides(ctx context.Context, s store.SetAsides, p Publisher, rows []store.Aside, o triage.AsideOptions) (string, triage.AsideOutcome, error) {
	if p.checker.DryRun {
		s = unchangedAsides{s}
	}
	return triage.ReplayAsides(ctx, s, p, rows, o)
}

// unchangedAsides hands rows to a replay, and neither marks nor removes them.
type unchangedAsides struct{ store.SetAsides }

func (s unchangedAsides) ReplayAsides(ctx context.Context, ids []string, send func([]store.Aside) []string) error {
	var rows []store.Aside
	for _, id := range ids {
		switch row, err := s.Aside(ctx, id); {
		case err == nil:
			rows = append(rows, row)
		case !errors.Is(err, store.ErrNotFound):
			return err
		}
	}
	send(rows)
	return nil
}

// Redrive is [triage.Redrive].
//
//nolint:staticcheck // the deprecated command has the effect of the deprecated function
func Redrive(ctx context.Context, s store.SetAsides, p Publisher, o triage.RedriveOptions) (string, triage.Redriven, error) {
	return triage.Redrive(ctx, s, p, o)
}
