package triage_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

func TestEditAndReplay(t *testing.T) {
	d := newFixture(t)
	d.fill(3)
	change := func(m *broker.Stored) (triage.Edit, error) {
		if m.Capture.ID != "p2" {
			t.Errorf("asked about %s", m.Capture.ID)
		}
		return triage.Edit{Body: []byte("mended"), Headers: map[string]any{"tenant": "other", broker.HeaderExpiration: "5"}, What: "body, header tenant", By: "me@here"}, nil
	}
	if _, err := triage.EditAndReplay(t.Context(), d, place, "p2", triage.ReplayOptions{Queue: source, ID: "r1"}, change); err != nil {
		t.Fatal(err)
	}
	d.want(parked, "p1", "p3")
	m := d.Messages(source)[0]
	h := m.Message.Headers
	if string(m.Message.Body) != "mended" || h["tenant"] != "other" || h[broker.HeaderEdited] != "body, header tenant" || h[broker.HeaderEditedBy] != "me@here" ||
		h[broker.HeaderExpiration] != "5" ||
		h[broker.HeaderReplayID] != "r1" || h[broker.HeaderReplays] != int64(1) || h[broker.HeaderReason] != nil || m.Message.Origin.Key != "orders.created" {
		t.Errorf("%s with %v from %+v", m.Message.Body, h, m.Message.Origin)
	}
}

func TestEditAndReplay_leaves_the_original(t *testing.T) {
	no := errors.New("no, thanks")
	same := func(m *broker.Stored) (triage.Edit, error) { return triage.Edit{Body: m.Message.Body}, nil }
	for name, tc := range map[string]struct {
		ref    string
		queue  string
		change func(*broker.Stored) (triage.Edit, error)
		want   error
	}{
		"when_it_was_declined":     {ref: "p1", queue: source, change: func(*broker.Stored) (triage.Edit, error) { return triage.Edit{}, no }, want: no},
		"when_no_queue_takes_it":   {ref: "p1", queue: "gone", change: same, want: broker.ErrUnrouted},
		"when_there_is_no_such_id": {ref: "p9", queue: source, change: same, want: triage.ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			d.fill(2)
			_, err := triage.EditAndReplay(t.Context(), d, place, tc.ref, triage.ReplayOptions{Queue: tc.queue, Force: true}, tc.change)
			if !errors.Is(err, tc.want) {
				t.Errorf("the error is %v", err)
			}
			d.want(parked, "p1", "p2")
			d.want(source)
		})
	}
}

func TestEditAndReplay_removes_the_message_that_was_edited(t *testing.T) {
	for name, c := range map[string]*broker.Capture{"among_those_of_one_id": newCapture("a"), "without_an_id": nil} {
		t.Run(name, func(t *testing.T) {
			d := newFixture(t)
			d.put(parked, c)
			d.put(parked, c, func(m *broker.Message) { m.Headers["tenant"] = "globex" })
			change := func(m *broker.Stored) (triage.Edit, error) { return triage.Edit{Headers: m.Message.Headers}, nil }
			if _, err := triage.EditAndReplay(t.Context(), d, place, "#2", triage.ReplayOptions{Queue: source, Force: true}, change); err != nil {
				t.Fatal(err)
			}
			for queue, tenant := range map[string]string{parked: "acme", source: "globex"} {
				if all := d.Messages(queue); len(all) != 1 || all[0].Message.Headers["tenant"] != tenant {
					t.Errorf("%s does not hold the message of %s alone", queue, tenant)
				}
			}
		})
	}
}

// disconnectAfterCopy loses its connection at the end of a scan in which a copy was published.
type disconnectAfterCopy struct{ *fixture }

func (c disconnectAfterCopy) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	sifted, err := c.fixture.Sift(ctx, queue, o, pick)
	if len(c.Messages(source)) > 0 {
		err = broker.ErrUnreachable
	}
	return sifted, err
}

func TestEditAndReplay_says_that_the_copy_was_sent_before_it_failed(t *testing.T) {
	d := newFixture(t)
	d.fill(1)
	change := func(*broker.Stored) (triage.Edit, error) { return triage.Edit{Body: []byte("mended")}, nil }
	_, err := triage.EditAndReplay(t.Context(), disconnectAfterCopy{d}, place, "p1", triage.ReplayOptions{Queue: source}, change)
	if !errors.Is(err, broker.ErrUnreachable) || !strings.Contains(err.Error(), "the changed message was sent") {
		t.Errorf("the error is %v", err)
	}
}
