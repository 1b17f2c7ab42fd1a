package inbox

// A handler can set a message aside: it stores the message as a row of the service's own database, from which an
// operator replays it later. This file turns a message into such a row, and back.
//
// [Once] and [After] record a message as handled, so that a repeat of it is skipped as a duplicate. [Latest] and
// [Sequence] move a high-water mark, "the mark", past each event, and call an event that is not beyond it stale. Either
// would make the replay useless, so setting a message aside must prevent the record, and move the mark back.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/store"
)

const (
	// MaxReason is the longest reason for setting a message aside, in bytes.
	MaxReason = 100

	// maxNote is where a note is cut, in bytes.
	maxNote = 2 << 10
)

// A row has no column for these properties, so it stores them among the headers. [Restore] takes them out again.
const (
	headerReplyTo         = broker.HeaderPrefix + "reply-to"
	headerContentEncoding = broker.HeaderPrefix + "content-encoding"
	headerAppID           = broker.HeaderPrefix + "app-id"
	headerMessageID       = broker.HeaderPrefix + "message-id" // only if the id's column is left empty: see SetAside
	headerPriority        = broker.HeaderPrefix + "priority"
	headerTimestamp       = broker.HeaderPrefix + "timestamp"
)

// textColumns points to the properties of m that a row keeps in text columns. Such a column cannot hold invalid UTF-8
// or NUL, so a property with those is also stored in a header, with its exact bytes. The keys are those headers' names.
func textColumns(m *holdfast.Message) map[string]*string {
	const exact = broker.HeaderPrefix + "exact-"
	return map[string]*string{
		exact + "message-id": &m.ID, exact + "correlation-id": &m.CorrelationID, exact + "type": &m.Type,
		exact + "content-type": &m.ContentType, exact + "key": &m.Origin.Key,
	}
}

// SetAside keeps m, which is valid but cannot be applied yet, in the caller's
// transaction. Then the handler commits and returns nil, and the delivery is
// acknowledged. From then on the row is the only copy. reason is the consumer's own
// word, of at most [MaxReason] bytes. Operators count and select messages by it. note
// is free text, cut at 2 KiB.
//
// The row keeps the payload byte for byte, and the headers with their types. It leaves
// out headers that failures have added ([broker.FailureField]). In its columns, bytes
// that a database does not accept as text (invalid UTF-8, NUL) are replaced. [Restore]
// turns the row back into a message, whose properties have those bytes again.
//
// Inside fn of [Once] or [After], the message is not recorded as handled, and it runs when it is replayed. An earlier
// record stays: if the message was already applied by another delivery, it is a
// duplicate even when it is replayed.
//
// SetAside moves back the marks that [Latest], [Sequence] and [Advance] have moved, so that the message is not stale
// when it is replayed. For that, those calls need the context of a [holdfast.Consumer]'s handler, or must run inside
// [Handle] or a [Batch]. Otherwise, move the marks back yourself with [Rewind].
//
// A message may carry several events, of which the first are applied already. Only the marks of the last event go
// back, and an event ends when a [Once] or [After] returns. So apply each event in its own Once. Otherwise the marks of
// the earlier events go back too, and the replay applies those events again.
//
// In a batch, call SetAside from [Batch].Each, which has one message at a time. A function that has several at once
// may have moved a mark for any of them. If it has moved one, SetAside fails: return that error, and the consumer
// splits the batch at no cost to its messages.
//
// If the same consumer sets the same message aside again for the same reason, there is
// still one row. A different message with the same id gets a row each time. The row of a
// replayed message has the time when it was first set aside or failed.
func SetAside(ctx context.Context, tx store.SetAsideTx, consumer string, m *holdfast.Message, reason, note string) error {
	err := errors.Join(checkText("consumer", consumer, MaxConsumer), checkText("reason", reason, MaxReason))
	if m == nil {
		err = errors.Join(err, errors.New("m must not be nil"))
	}
	if err = errors.Join(parkAsInvalid(err), require(tx != nil, errNoTx)); err != nil { // both errors park the message
		return err
	}
	notes := messageContext(ctx, tx, consumer, m)
	log := batching.InboxLogOf(notes)       // what the inbox has done in this call of the handler
	if log.Shared && log.MovedMark.Load() { // the handler's call has several messages, and any of them may have moved the mark
		return splitBatch(ctx, notes, tx, consumer)
	}
	log.AddWrite()
	row := asideOf(consumer, m, reason, note)
	if err = tx.PutAside(ctx, row); errors.Is(err, store.ErrOtherMessage) {
		// A different message with this id is set aside already. Rows without an id never conflict, so store this one
		// without, and keep its id in a header for Restore.
		headers := headersOf(m)
		headers[headerMessageID] = row.MessageID
		row.MessageID = ""
		row.Headers = typed.Marshal(headers)
		err = tx.PutAside(ctx, row)
	}
	if err != nil {
		return fmt.Errorf("inbox: %s: setting %s aside: %w", consumer, m.ID, err)
	}
	handlercall.MemoOf(notes).AddInboxUse(handlercall.SetAside)
	flagSetAside(notes)                      // a surrounding Once, After or Batch must leave no record of m
	if marks, ok := tx.(store.InboxTx); ok { // only such a transaction can move marks
		return lastEvent(notes).undoAll(ctx, marks, consumer)
	}
	return nil
}

// splitBatch fails a handler's call that has several messages, because nothing says which of the moved marks belong to
// the message that is set aside. The consumer then calls the handler with fewer messages.
//
// The handler may ignore the error and commit. For that case, splitBatch undoes the last change of a mark, which is the
// likeliest to be this message's, unless its event has ended. Earlier changes may belong to other messages.
func splitBatch(ctx, notes context.Context, tx store.SetAsideTx, consumer string) error {
	batching.InboxLogOf(notes).MustSplit.Store(true)
	marks, ok := tx.(store.InboxTx)
	if last := openEvent(notes); ok && last != nil {
		return errors.Join(batching.ErrRunAgain, last.undo(ctx, marks, consumer))
	}
	return batching.ErrRunAgain
}

func asideOf(consumer string, m *holdfast.Message, reason, note string) store.Aside {
	return store.Aside{
		ID: store.NewID(), Consumer: consumer, Queue: store.Text(m.Origin.Queue), Reason: reason, Note: store.Text(note[:min(len(note), maxNote)]),
		MessageID: store.Text(m.ID), CorrelationID: store.Text(m.CorrelationID), Exchange: store.Text(m.Origin.Exchange), Key: store.Text(m.Origin.Key),
		Type: store.Text(m.Type), ContentType: store.Text(m.ContentType), Headers: typed.Marshal(headersOf(m)), Payload: m.Body,
		At: firstFailedAt(m), // zero means now
	}
}

// firstFailedAt returns when a replayed message was first set aside or failed, according to the headers that Holdfast
// adds to a failed message. It returns zero for any other message.
//
// A message that is set aside again must keep that time. Its earlier events may have been applied then, and pruning
// spares their records only back to the time of the oldest row. Without them, the next replay would apply those events
// again.
func firstFailedAt(m *holdfast.Message) time.Time {
	const anyQueue = ""
	header := func(name string) (any, bool) { v, ok := m.Headers[name]; return v, ok }
	failure, _ := broker.ReadCapture(header, anyQueue) // nil if those headers are missing or invalid
	if failure == nil || replayOf(m) == "" {
		return time.Time{}
	}
	return failure.FirstFailedAt
}

// headersOf returns the headers for the row of m: its own without those that failures have added, and the properties
// that the columns cannot hold.
func headersOf(m *holdfast.Message) map[string]any {
	headers := maps.Clone(m.Headers)
	maps.DeleteFunc(headers, func(name string, _ any) bool { return broker.FailureField(name) })
	if headers == nil {
		headers = map[string]any{}
	}
	for name, v := range map[string]string{
		headerReplyTo: m.ReplyTo, headerContentEncoding: m.ContentEncoding, headerAppID: m.AppID,
	} {
		if v != "" {
			headers[name] = v
		}
	}
	for name, property := range textColumns(m) {
		if !store.IsText(*property) {
			headers[name] = *property
		}
	}
	// A replay trusts the row's origin (queue, exchange and key). But the origin of a dead letter, which RabbitMQ marks
	// with x-death, comes from headers that a producer may have forged. HeaderHearsay flags such an origin as
	// untrusted. If m has that flag already, it was deleted above with the failure headers, and must be set again.
	if m.Headers[broker.HeaderHearsay] != nil || m.Headers["x-death"] != nil {
		headers[broker.HeaderHearsay] = true
	}
	if m.Priority > 0 {
		headers[headerPriority] = int64(m.Priority)
	}
	if !m.Timestamp.IsZero() {
		headers[headerTimestamp] = m.Timestamp
	}
	return headers
}

// Restore turns a row that [SetAside] has written back into a message, ready to be
// published. Its Origin says where it came from. Its headers are never nil. A header
// value comes back as text if its type is one that only a broker's client library has.
func Restore(a store.Aside) (*holdfast.Message, error) {
	headers, err := typed.Unmarshal(a.Headers)
	if err != nil {
		return nil, fmt.Errorf("inbox: row %s: %w: %w", a.ID, store.ErrConfig, err)
	}
	m := &holdfast.Message{
		Body: a.Payload, Headers: headers, ID: a.MessageID, CorrelationID: a.CorrelationID, ContentType: a.ContentType,
		Type: a.Type, Origin: holdfast.Origin{Queue: a.Queue, Exchange: a.Exchange, Key: a.Key},
	}
	m.ID = cmp.Or(m.ID, popHeader[string](headers, headerMessageID))
	for name, property := range textColumns(m) {
		*property = cmp.Or(popHeader[string](headers, name), *property) // the exact bytes replace the column's text in m
	}
	m.ReplyTo = popHeader[string](headers, headerReplyTo)
	m.ContentEncoding = popHeader[string](headers, headerContentEncoding)
	m.AppID = popHeader[string](headers, headerAppID)
	m.Priority = uint8(popHeader[int64](headers, headerPriority))
	m.Timestamp = popHeader[time.Time](headers, headerTimestamp)
	return m, nil
}

func popHeader[T any](headers map[string]any, name string) T {
	v, _ := headers[name].(T)
	delete(headers, name)
	return v
}
