package triage

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/edit"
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

// EditAndReplay is a [Replay] of one message with changes. It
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
	q, err := readcost.Inspect(ctx, b, p.Queue) // counted once for both scans, as for an answer
	if err != nil {
		return nil, err
	}
	m, err := find(ctx, b, p, ref, WindowOf(q.Depth))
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
	edited, err := applyEdit(m, &a, change)
	if err != nil {
		return m, err
	}
	var copyErr error
	r.Bounds = Bounds{Limit: 1, Window: WindowOf(q.Depth), Failed: func(_ *broker.Stored, err error) { copyErr = err }}
	outcome, err := r.send(editingSifter(b), p, func(now *broker.Stored) (broker.Action, string, error) {
		if !sameMessage(now, m) {
			return keepMessage, "", nil
		}
		now.Message = edited
		return a, "", nil
	})
	return m, editError(p, outcome, cmp.Or(copyErr, err))
}

// applyEdit calls change, and refuses a result that the service would not get as it is shown.
func applyEdit(m *broker.Stored, a *broker.Action, change func(*broker.Stored) (Edit, error)) (*broker.Message, error) {
	e, err := change(m)
	if err != nil {
		return nil, err
	}
	if err := content.CheckWrapper(m, e.Body); err != nil {
		return nil, fmt.Errorf("triage: the edit is refused: %w", err)
	}
	edited := *m
	edited.Message = edit.Apply(m, a, e.Body, e.Headers)
	if why := Unreplayable(&edited); why != "" {
		return nil, fmt.Errorf("triage: the edit is refused: %s", why)
	}
	edit.Stamp(m.Message, *a, e.What, e.By)
	return edited.Message, content.CheckEncoded(m.Message, e.Body, e.Headers)
}

// editingSifter also serves a caller's own Importer that has no courier. Its copy goes as an import does.
func editingSifter(b Importer) broker.Sifter {
	return sift.EditingSifter{Sifter: b, WithoutCourier: func(ctx context.Context, m *broker.Stored, a broker.Action) error {
		return b.Publish(ctx, a.Target, freshCopy(m, a))
	}}
}

func editError(p Place, outcome Outcome, err error) error {
	failedAfterSending := err != nil && outcome.Moved > 0
	switch {
	case failedAfterSending, errors.Is(err, sift.ErrOriginalsLeft):
		return fmt.Errorf("%w\nthe changed message was sent, so do not send it again: if the original is still in %s, discard it", err, p.Queue)
	case err == nil && outcome.Moved == 0:
		return ErrChanged
	}
	return err
}
