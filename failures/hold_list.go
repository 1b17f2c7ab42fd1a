package failures

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
)

// People count held messages as failed, so lists must show them, but the store has no row for one. This file lists and
// opens them by the same requests to a server as a replay uses: see hold_request.go.

// Held is the state in the [Summary] of a held message. A [Filter] takes it for [Waiting].
const Held State = "held"

// MaxHeldListed is how many held messages a list has. It counts the others.
const MaxHeldListed = 200

// These bound an answer, which a server returns as one value in the database.
const (
	maxHeldFieldBytes = 1 << 20  // the bodies whose fields it has
	maxOpenedHeld     = 16 << 20 // the body of a message that is opened
)

// HeldMessage is one line about a held message. It has no Number and no Reason, and its Place is the hold queue.
type HeldMessage struct {
	Summary

	// Key names the message for as long as it is held. The filter id:KEY selects it, and no stored message.
	Key string `json:"key"`

	// Fields are as from [Messages.Fields]. They are nil for a large message, and outside [Store.WithBodiesOf].
	Fields map[string]string `json:"fields,omitempty"`
}

// HeldList is the held messages that match a filter. Unlike the count for a replay, it includes those that a replay
// would refuse.
type HeldList struct {
	HeldCount
	Messages []HeldMessage // up to [MaxHeldListed], the latest failure first
	Read     []Source      // the queues whose holds a server has read; LeftOut says what it has missed in them
}

// Held has a server read the hold queues, and returns the messages that match. They stay where they are.
func (ms Messages) Held(ctx context.Context, f Filter) (list HeldList, err error) {
	request := listRequest(f)
	request.Rows = MaxHeldListed
	answers, err := findHeld(ctx, ms.db, request)
	list.HeldCount = countHeld(ms.db, answers)
	for _, answer := range answers {
		if answer.wasRead {
			list.Read = append(list.Read, answer.Source)
		}
		for _, m := range answer.Rows {
			if !ms.db.bodies.has(answer.Source) {
				m.Fields = nil
			}
			list.Messages = append(list.Messages, m)
		}
	}
	slices.SortStableFunc(list.Messages, func(a, b HeldMessage) int { return b.FailedAt.Compare(a.FailedAt) })
	list.Messages = list.Messages[:min(len(list.Messages), MaxHeldListed)]
	return list, err
}

// HeldFilter selects the held message of a queue that has this [HeldMessage].Key.
func HeldFilter(in Source, key string) Filter {
	return Filter("").And("queue", in.Queue).And("broker", in.Broker).And("id", key)
}

// GetHeld has a server read one held message, by its [HeldMessage].Key. Like [Messages.Get], it masks nothing in Stored.
func (ms Messages) GetHeld(ctx context.Context, in Source, key string) (Message, error) {
	request := listRequest(HeldFilter(in, key))
	request.Rows = 1
	request.Opens = true
	// The names in a filter may have wildcards, so the scope keeps the request to this one queue.
	db := storeOn(ms.db).WithinSources(func(s Source) bool { return s == in }).db
	answers, err := findHeld(ctx, db, request)
	if err != nil {
		return Message{}, err
	}
	for _, a := range answers {
		switch {
		case len(a.Rows) > 0 && a.Envelope == nil:
			return Message{}, errorf(ErrConflict, "this held message is too large to open here: use holdfast show on its broker")
		case len(a.Rows) > 0:
			m := Message{Summary: a.Rows[0].Summary, Stored: decodeEnvelope(a.Envelope, a.OpenedBody)}
			m.Stored.Message.Formats = ms.db.formats.OfBroker(in.Broker)
			return m, nil
		}
		for _, leftOut := range a.LeftOut {
			if !leftOut.Postponed {
				return Message{}, errorf(ErrConflict, "the message was not found, but the search left out %s", leftOut)
			}
		}
		if a.wasRead {
			return Message{}, errorf(ErrNotFound, "this message is not held now: its consumer has tried it again, or somebody has replayed it")
		}
	}
	if ms.db.scope.has(in) {
		return Message{}, errorf(ErrConflict, "the held messages were not read: %s", whyNoHoldReader)
	}
	return Message{}, errorf(ErrNotFound, "there is no such held message")
}

// listRequest asks for the number of the held messages that match, by group.
func listRequest(f Filter) holdRequest {
	return holdRequest{Request: Request{Kind: Replay, Filter: f, IncludeHeld: true}, WantsExamples: true, Lists: true}
}

// heldKey returns the [HeldMessage].Key. The failure's id alone would not do, because duplicates and replays share it.
// Nor would the [heldDigest]: it hashes the body, so whoever sees it could test guesses of hidden values.
func heldKey(m *parsedMessage) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %d", m.id(), m.firstFailedAt().UnixMicro(), len(m.Message.Body)))
	return hex.EncodeToString(sum[:8])
}

// addRow adds a matching message to the Rows of a server's answer.
func (r *holdRead) addRow(m *parsedMessage, b *namedBin, rules redact.Rules) {
	shown := masked.Of(rules, m.Stored)
	visible := m.asShown(shown)
	row := HeldMessage{Key: heldKey(m), Summary: Summary{
		ID: sanitize(visible.id(), maxLine), State: Held, Broker: b.broker, Queue: b.queue, Place: r.hold, Group: b.root,
		Error:       sanitize(shown.Line(m.errorText), maxLine),
		MessageType: sanitize(visible.messageType(), maxName), Host: sanitize(visible.entry.Host, maxName), Release: sanitize(visible.entry.Release, maxName),
		Attempts: int64(m.entry.Attempt), Size: len(m.Message.Body), FailedAt: m.failedAt, Undated: m.undated(),
	}}
	if row.Size <= min(maxListedBody, maxHeldFieldBytes-r.fieldBytes) {
		fields, decodedBytes := m.fieldValues(rules)
		row.Fields = fields
		r.fieldBytes += max(decodedBytes, row.Size)
	}
	r.answer.Rows = append(r.answer.Rows, row)
	if r.asked.Opens && row.Size <= maxOpenedHeld {
		r.answer.Envelope = envelope.Append(nil, m.Stored)
		r.answer.OpenedBody = m.Message.Body
	}
}
