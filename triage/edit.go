package triage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Edit says what to change in a message. Its headers replace the message's headers,
// except for the records of failures.
type Edit struct {
	Body    []byte
	Headers map[string]any

	// What names the changes, such as "body, header tenant", and By the person who made
	// them.
	What string
	By   string
}

// EditAndReplay replays one message with changes. It publishes the changed copy, and
// removes the original when the copy is confirmed and routed. ref works as in [Find].
// change gets the message before anything happens. If it returns an error, EditAndReplay
// stops.
//
// The copy says what was changed, by whom, and in which replay ([broker.HeaderEdited]).
// EditAndReplay refuses the same messages as [Replay], but accepts a message whose body
// could not be decoded.
func EditAndReplay(
	ctx context.Context, b Importer, p Place, ref string, o ReplayOptions, change func(*broker.Stored) (Edit, error),
) (*broker.Stored, error) {
	o.Malformed = true
	if err := o.validate(p); err != nil {
		return nil, err
	}
	depth, err := b.Depth(ctx, p.Queue) // counted once for both scans, as for an answer
	if err != nil {
		return nil, err
	}
	m, err := find(ctx, b, p, ref, WindowOf(depth))
	if err != nil {
		return nil, err
	}
	r := newReplayRun(ctx, b, o, false)
	a, why, err := r.planCopy(m)
	if err != nil {
		return m, err
	}
	if why != "" {
		return m, fmt.Errorf("triage: it is refused: %s", why)
	}
	edit, err := safeEdit(m, change)
	if err == nil {
		err = content.CheckEncoded(m.Message, edit.Body, edit.Headers)
	}
	if err != nil {
		return m, err
	}
	sent := false
	outcome, err := newQueueScan(p, Bounds{Limit: 1, Window: WindowOf(depth)}, func(now *broker.Stored) (broker.Action, string, error) {
		if !sameMessage(now, m) {
			return broker.Action{}, "", nil
		}
		edited := *now
		edited.Message = content.Edited(now.Message, edit.Body, edit.Headers)
		o.Follow.add(&edited, o.queueOf(Origin(now)), a)
		if err := b.Publish(ctx, a.Target, editedCopy(now, a, edit)); err != nil {
			o.Follow.forget(now)
			return broker.Action{}, "", err
		}
		sent = true
		return broker.Action{Verb: broker.VerbDrop}, "", nil
	}).run(ctx, b)
	switch {
	case err != nil && sent:
		err = fmt.Errorf("%w\nthe changed message was sent, so do not send it again: if the original is still in %s, discard it", err, p.Queue)
	case err == nil && outcome.Moved == 0:
		err = ErrChanged
	}
	return m, err
}

// editedCopy returns the copy that the action a describes, with the changes of e.
func editedCopy(m *broker.Stored, a broker.Action, e Edit) *broker.Message {
	c, s := *m.Message, *m
	c.Origin = cmp.Or(a.Claimed, c.Origin)
	s.Message = &c
	s.Hearsay = m.Hearsay || a.Claimed != broker.Origin{}
	c.Headers = e.Headers
	c.Body = e.Body
	inner, _ := s.Unwrapped()
	c = *inner
	restored := wrappedHeaders(&s)
	body := s.FreshBody() // while the headers still show its format
	c.Headers = freshHeaders(&s, c.Headers, a.Target)
	c.Body = body
	c.Wire = freshWire(m)
	stamp := maps.Clone(a.Stamp)
	for name := range wrappedHeaders(m) { // the edit may have changed them
		delete(stamp, name)
	}
	maps.Copy(c.Headers, restored)
	maps.Copy(c.Headers, stamp)
	what := []string{e.What}
	if before := textOf(m.Message.Headers[broker.HeaderEdited]); before != "" {
		what = []string{before, e.What}
	}
	c.Headers[broker.HeaderEdited], c.Headers[broker.HeaderEditedBy] = strings.Join(what, "; "), e.By
	return &c
}

// freshHeaders returns the headers that give a copy of m a fresh start at its target, as in a replay.
func freshHeaders(m *broker.Stored, headers map[string]any, to broker.Target) map[string]any {
	own := map[string]any{}
	for name, v := range headers {
		if !broker.FailureField(name) || name == broker.HeaderExpiration {
			own[name] = v
		}
	}
	broker.Renew(own)
	m.History(to).Each(func(name string, v any) { own[name] = v })
	if m.Hearsay {
		own[broker.HeaderHearsay] = true
	}
	return own
}

// freshWire returns the [broker.Message].Wire of a fresh copy of m. It is empty if that form belongs to a report of the failure.
func freshWire(m *broker.Stored) string {
	if dlqformat.EnvelopeName(m.Native) != "" && !parkedByHoldfast(m) && dlqformat.ReportedThroughSNS(letterOf(m)) {
		return ""
	}
	return m.Native[dlqformat.SQSWireKey]
}
