package moves

import (
	"context"
	"errors"
	"io"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file runs the operations of package triage, such as a replay or a discard, with the checker as their "veto".
// That is the function that triage asks before it publishes a copy of a message, or removes one. CheckedByVeto turns
// triage's own, weaker check off. Start with [Checker.Replay].

// BeginCount begins a count of what a move would send, which may take one [Checker.Rehearse] for each of several
// queues. Until end, the checker remembers the messages as sent, so a message with a dead letter in each queue counts
// once. In a dry run, or during another count, BeginCount and end do nothing.
func (c *Checker) BeginCount() (end func()) {
	if c.DryRun || c.counting {
		return func() {}
	}
	c.counting = true
	sent := c.duplicates.snapshot()
	freeRoom := c.simulateRoom()
	return func() { // the real run sees the same messages again
		freeRoom()
		c.duplicates.restore(sent)
		c.counting = false
	}
}

// Rehearse is [triage.Rehearse]: it counts what a replay would do. Pass its counts to [Checker.Expect]. Moved includes
// the duplicate dead letters that [Checker.RemoveCopies] would remove.
func (c *Checker) Rehearse(ctx context.Context, s broker.Sifter, p triage.Place, o triage.ReplayOptions, would func(*broker.Stored)) (triage.Outcome, error) {
	defer c.BeginCount()()
	o.Veto = chainVetoes(o.Veto, c.withChange(c.messageVeto(ctx), onlyMeasure))
	duplicates := 0
	o.Refused = c.divertDuplicates(o.Refused, func(m *broker.Stored) {
		duplicates++
		would(m)
	})
	o.Risks.CheckedByVeto = true
	outcome, err := triage.Rehearse(ctx, s, p, o, would)
	outcome.Refused -= duplicates
	outcome.Moved += duplicates
	return outcome, err
}

// Replay is [triage.Replay], followed by [Checker.RemoveCopies], whose counts it returns as removed.
func (c *Checker) Replay(ctx context.Context, s broker.Sifter, p triage.Place, o triage.ReplayOptions) (outcome triage.Outcome, removed map[string]int, err error) {
	var admitted, duplicates int
	callersVeto := o.Veto
	o.Veto = func(m *broker.Stored, a broker.Action) (string, error) {
		why, err := c.Admit(ctx, m, a)
		if why == "" && err == nil {
			admitted++
		}
		return why, err
	}
	if c.Change != nil {
		o.Veto = c.withChange(o.Veto, sendEdited)
		s = sift.EditingSifter{Sifter: s}
	}
	o.Veto = chainVetoes(callersVeto, o.Veto)
	o.Refused = c.divertDuplicates(o.Refused, func(*broker.Stored) { duplicates++ })
	callersFailed := o.Failed
	o.Failed = func(m *broker.Stored, err error) {
		c.Failed(m)
		if callersFailed != nil {
			callersFailed(m, err)
		}
	}
	o.Risks.CheckedByVeto = true
	_, outcome, err = triage.Replay(ctx, s, p, o)
	if outcome.Moved+outcome.Failed != admitted { // some copies were neither confirmed nor rejected
		c.ForgetSent()
	}
	removed, removeErr := c.RemoveCopies(ctx)
	// A refused duplicate counts as replayed if it was really removed.
	duplicates = min(duplicates, removed[p.Queue])
	outcome.Refused -= duplicates
	outcome.Moved += duplicates
	return outcome, removed, errors.Join(err, removeErr)
}

// Edit is [triage.EditAndReplay], followed by [Checker.RemoveCopies]. compose lets a person edit the message, which may
// take long. So Edit checks the target again afterwards, and then calls confirm.
func (c *Checker) Edit(
	ctx context.Context, b triage.Importer, p triage.Place, ref string, o triage.ReplayOptions,
	compose func(*broker.Stored) (triage.Edit, error), confirm func() error,
) (m *broker.Stored, removed map[string]int, err error) {
	defer c.simulateRoom()() // the message is checked before the edit, and Expect checks the target's room after it
	o.Veto = c.messageVeto(ctx)
	o.Risks.CheckedByVeto = true
	m, err = triage.EditAndReplay(ctx, b, p, ref, o, func(m *broker.Stored) (triage.Edit, error) {
		edit, err := compose(m)
		if err == nil {
			for _, t := range c.targets { // the check has counted the size of the original body
				t.seenBytes += t.seen * int64(len(edit.Body)-len(m.Message.Body))
			}
			err = c.Expect(ctx, o.Queue, 1)
		}
		if err == nil {
			err = confirm()
		}
		return edit, err
	})
	if err == nil {
		removed, err = c.RemoveCopies(ctx)
	}
	return m, removed, err
}

// Resume is [triage.Resume], which returns held messages to their queue early.
func (c *Checker) Resume(ctx context.Context, s broker.Sifter, p triage.Place, queue string, b triage.Bounds) (triage.Outcome, error) {
	b.Veto = c.moveVeto(ctx)
	b.Risks.CheckedByVeto = true
	return triage.Resume(ctx, s, p, queue, b)
}

// Discard is [triage.Discard].
func (c *Checker) Discard(ctx context.Context, s broker.Sifter, p triage.Place, b triage.Bounds) (triage.Outcome, error) {
	b.Veto = c.moveVeto(ctx)
	return triage.Discard(ctx, s, p, b)
}

// Export is [triage.Export].
func (c *Checker) Export(ctx context.Context, s broker.Sifter, p triage.Place, b triage.Bounds, w io.Writer, remove bool) (triage.Outcome, error) {
	b.Veto = c.moveVeto(ctx)
	return triage.Export(ctx, s, p, b, w, remove)
}

// Import is [triage.Import]. Pass the counts of a dry run to [Checker.Expect].
func (c *Checker) Import(ctx context.Context, b triage.Importer, r io.Reader, o triage.ImportOptions) (triage.Imported, error) {
	admit := c.Admit
	if o.DryRun {
		admit = c.AdmitMessage
		defer c.simulateRoom()()
	}
	o.Veto = func(m *broker.Stored, a broker.Action) (string, error) {
		t, err := c.target(ctx, a.Target.Queue)
		if err != nil {
			return "", err
		}
		// An import that gives messages to a consumer has the risks of a replay.
		if a.Fresh || c.isOtherWorkQueue(t.Name, m) {
			t.kind = queues.Replay
		}
		return admit(ctx, m, a)
	}
	o.Risks.CheckedByVeto = true
	return triage.Import(ctx, b, r, o)
}

// isOtherWorkQueue reports whether queue is neither the one from which m was exported, nor a failure queue.
func (c *Checker) isOtherWorkQueue(queue string, m *broker.Stored) bool {
	return queue != m.Queue && !c.keepsFailures(queue, triage.Source(m))
}

// keepsFailures reports whether queue is Holdfast's parked or hold queue for source, or is named like a failure queue.
func (c *Checker) keepsFailures(queue, source string) bool {
	if places, can := c.Driver.(broker.Places); can {
		if parked, _ := places.ParkedPlace(source); queue == parked || queue == places.HoldPlace(source) {
			return true
		}
	}
	return queuename.ForFailures(queue)
}

func (c *Checker) moveVeto(ctx context.Context) triage.Veto {
	return func(m *broker.Stored, a broker.Action) (string, error) { return c.Admit(ctx, m, a) }
}

func (c *Checker) messageVeto(ctx context.Context) triage.Veto {
	return func(m *broker.Stored, a broker.Action) (string, error) { return c.AdmitMessage(ctx, m, a) }
}

// chainVetoes asks the caller's own veto, which may be nil, and then check.
func chainVetoes(own, check triage.Veto) triage.Veto {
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

// divertDuplicates wraps refused, a callback that may be nil. The check refuses a dead letter if another dead letter of
// the same Kafka or JetStream record was sent. But that copy serves both, so such a refusal goes to duplicate instead.
func (c *Checker) divertDuplicates(refused func(triage.Refusal), duplicate func(*broker.Stored)) func(triage.Refusal) {
	return func(r triage.Refusal) {
		if c.duplicates.willBeRemoved(r.Message) {
			duplicate(r.Message)
		} else if refused != nil {
			refused(r)
		}
	}
}
