package triage

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// Importer is the part of a driver that [Import] needs.
type Importer interface {
	broker.Sifter
	broker.Publisher
}

// ImportOptions say where exported messages go.
type ImportOptions struct {
	// Queue is the destination for all messages. If it is empty, each goes back to the
	// queue in which it was.
	Queue string

	// DryRun does everything except publishing.
	DryRun bool

	// Enter is called before Import scans a queue, which may have a cost. source is where the first message
	// for it has failed. An error prevents the scan. Enter may be nil.
	Enter func(queue, source string) error

	// Told is called after each line with the counts so far. Bad is called for a line
	// that contains no message, or whose message the broker does not accept. Both may
	// be nil.
	Told func(Imported)
	Bad  func(line int, err error)

	// Veto is also asked in a dry run. A line that it refuses is a bad one. It may be nil.
	Veto Veto

	Risks RiskOptions
}

// Imported counts what an import has done.
type Imported struct {
	Lines int `json:"lines"`
	Moved int `json:"moved"` // published, confirmed and routed
	There int `json:"there"` // it was in its queue already
	Bad   int `json:"bad"`   // no message, or one that was not taken

	// Queues has the number of moved messages for each destination.
	Queues map[string]int `json:"queues,omitempty"`
}

// Import puts back the messages that [Export] has written. Each one is confirmed and
// routed. It leaves out messages that are already in their queue, so you can run it
// again if it was killed. It recognises them by a mark that the import itself has left
// or, without one, by their content.
//
// A wrong line does not stop the others. Import returns errors of the broker, of r and
// of ctx, and stops at a line over 256 MiB. It refuses a JSON array and indented JSON as a whole.
func Import(ctx context.Context, b Importer, r io.Reader, o ImportOptions) (Imported, error) {
	o.Veto = o.Risks.after(ctx, o.Veto, b, queues.Move{Kind: queues.Import}, o.DryRun)
	sending, cut := wait.GracePeriod(ctx, confirmGrace)
	defer cut()
	send, end := broker.PublishMany(sending, b)
	defer end()
	i := &importRun{
		importWindow: newImportWindow(o), importer: b, publish: send,
		indexes: map[string]*queueIndex{}, usedMarks: map[string]bool{}, equalCounts: map[string]int{},
	}
	err := i.importLines(ctx, newExportLines(r).next)
	i.flush()
	return i.outcome, cmp.Or(i.fatal, err)
}

type importRun struct {
	*importWindow
	importer    Importer
	publish     broker.Send
	indexes     map[string]*queueIndex // by queue
	usedMarks   map[string]bool        // marks of earlier imports
	equalCounts map[string]int         // dead letters so far, by all that tells them apart
}

func (i *importRun) importLines(ctx context.Context, next func() ([]byte, error)) error {
	for number := 1; i.fatal == nil; number++ {
		line, err := next()
		if len(bytes.TrimSpace(line)) > 0 {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			l := i.beginLine(ctx, line)
			l.number = number
			i.add(l, len(line))
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// queueIndex indexes the messages that a queue already has.
type queueIndex struct {
	marks    map[string]bool         // of earlier imports
	others   map[messageKey]int      // the other messages
	returned map[string][]messageKey // those of the others that a failure store gave back, by its mark
}

// add does not take the mark of a failure store for an import's: an export of that message may be older than the mark.
func (idx *queueIndex) add(m *broker.Stored) {
	mark := textOf(m.Message.Headers[broker.HeaderImported])
	if _, err := hex.DecodeString(mark); mark != "" && err == nil {
		idx.marks[mark] = true
		if own := failureMark(NewEntry(m, Detail{}), m.Message); own != "" { // it may have failed again since that import
			idx.marks[own] = true
		}
		return
	}
	key := messageKeyOf(NewEntry(m, Detail{}), m.Message)
	idx.others[key]++
	if mark != "" {
		idx.returned[mark] = append(idx.returned[mark], key)
	}
}

// take uses up one of the other messages.
func (idx *queueIndex) take(key messageKey) bool {
	if idx.others[key] == 0 {
		return false
	}
	idx.others[key]--
	return true
}

// messageKey identifies a message that no import has marked.
type messageKey struct {
	id string // of the failure, where it has one
	at int64  // when it failed, if it has no id at all
	contentHash
}

func messageKeyOf(e Entry, m *broker.Message) messageKey {
	f := messageKey{id: e.ID, contentHash: hashContent(m)}
	if e.ID == "" && e.MessageID == "" {
		f.at = e.FailedAt.Unix()
	}
	return f
}

// has reports whether the message of a line is already in the queue. Each message matches only one line, because two may
// be equal. A message that the export removed counts as absent, unless a mark or an id distinguishes it from an equal
// one. In a live queue only a mark counts: a topic still has the original, which its readers have passed.
func (idx *queueIndex) has(mark string, e Entry, m *broker.Message, queue string) bool {
	keepsLetters := queue == e.Queue || queuename.ForFailures(queue)
	return idx.marks[mark] || slices.ContainsFunc(idx.returned[mark], idx.take) ||
		keepsLetters && (e.ID != "" || e.Removal == "") && idx.take(messageKeyOf(e, m))
}

func (i *importRun) beginLine(ctx context.Context, line []byte) importedLine {
	e, m, err := readEntry(line, i.Queue)
	if err != nil {
		return importedLine{err: err, unreadable: true}
	}
	queue := i.Queue
	if queue == "" {
		queue = e.Queue
	}
	mark := i.markOf(line, e, m)
	original := storedOf(e, m)
	m, a, err := importedCopy(e, m, queue)
	if err != nil {
		return importedLine{err: err, unreadable: true}
	}
	m.Headers[broker.HeaderImported] = mark
	l := importedLine{queue: queue, mark: mark}
	if i.inFlight[mark] || i.indexes[queue] == nil { // an equal line may still fail, and Enter may ask a person
		i.flush()
	}
	if i.fatal != nil {
		return importedLine{err: i.fatal}
	}
	l.index, l.err = i.indexQueue(ctx, queue, e.OriginQueue)
	switch {
	case l.err != nil:
	case l.index.has(mark, e, m, queue):
		l.there = true
	default:
		l.confirm, l.err = i.send(original, a, m)
	}
	return l
}

// storedOf returns the message of a line as it was in its queue.
func storedOf(e Entry, m *broker.Message) *broker.Stored {
	s := &broker.Stored{Message: new(*m), Queue: e.Queue, DeadLettered: e.DeadLettered, Hearsay: e.OriginHearsay}
	s.Native = dlqformat.WithBoundQueues(nil, append([]string{e.OriginQueue}, e.PossibleQueues...))
	s.Message.Origin = broker.Origin{Exchange: e.Exchange, Key: e.Key, Queue: e.OriginQueue}
	s.Capture, _ = broker.ReadCapture(func(name string) (any, bool) { v, there := m.Headers[name]; return v, there }, "")
	return s
}

func (i *importRun) send(original *broker.Stored, a broker.Action, m *broker.Message) (confirm func() error, err error) {
	switch _, why, err := i.Veto.apply(original, a); {
	case why != "":
		return nil, fmt.Errorf("%w: %s", broker.ErrRefused, why)
	case err != nil || i.DryRun:
		return nil, err
	}
	return i.publish(a.Target, m)
}

// indexQueue scans a queue once, and caches the result.
func (i *importRun) indexQueue(ctx context.Context, queue, source string) (*queueIndex, error) {
	if there, known := i.indexes[queue]; known {
		return there, nil
	}
	if i.Enter != nil {
		if err := i.Enter(queue, source); err != nil {
			return nil, err
		}
	}
	there := &queueIndex{map[string]bool{}, map[messageKey]int{}, map[string][]messageKey{}}
	_, err := List(ctx, i.importer, Place{Queue: queue}, ListOptions{}, func(m *broker.Stored) error {
		there.add(m)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", queue, err)
	}
	i.indexes[queue] = there
	return there, nil
}

// markOf returns a mark that identifies the message of a line, even after another export. It prefers the failure's id
// with its time to the nanosecond. Failing that, it uses the mark of an earlier import, then the producer's id, then the
// line itself. Two equal messages get different marks, based on how many came before them or on their positions.
func (i *importRun) markOf(line []byte, e Entry, m *broker.Message) string {
	earlier := textOf(m.Headers[broker.HeaderImported])
	sum := sha256.Sum256(line)
	switch own := failureMark(e, m); {
	case own != "":
		return own
	case earlier != "" && !i.usedMarks[earlier]: // somebody may have copied it to other messages
		i.usedMarks[earlier] = true
		return earlier
	case e.MessageID != "" && !e.FailedAt.IsZero(): // a dead letter's time has only whole seconds
		same := fmt.Sprintf("%q %d %x", e.MessageID, e.FailedAt.Unix(), hashContent(m))
		i.equalCounts[same]++
		sum = sha256.Sum256(fmt.Appendf(nil, "%s %d", same, i.equalCounts[same]))
	}
	return hex.EncodeToString(sum[:8])
}

// failureMark is empty unless the failure has an id and a precise time.
func failureMark(e Entry, m *broker.Message) string {
	if e.ID == "" || e.FailedAt.Nanosecond() == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %x", e.ID, e.FailedAt.UnixNano(), hashContent(m)))
	return hex.EncodeToString(sum[:8])
}

// readEntry reads a line of an export, and rebuilds its message for the queue to, or else for the one that it was in.
func readEntry(line []byte, to string) (e Entry, m *broker.Message, err error) {
	var headers struct {
		Headers json.RawMessage `json:"headers"`
		Store   json.RawMessage `json:"store"` // holdfast show writes it, and does not mark what is masked
	}
	if err := cmp.Or(unmarshalEntry(line, &e), json.Unmarshal(line, &headers)); err != nil {
		return e, nil, fmt.Errorf("triage: not a JSON line of an export: %w", err)
	}
	if headers.Store != nil && bytes.Contains(line, []byte(content.Mask)) {
		return e, nil, errMasked
	}
	if err := e.checkWhole(); err != nil {
		return e, nil, err
	}
	e.restoreBinary()
	if e.FarTimestamp != 0 {
		e.Timestamp = time.Unix(e.FarTimestamp, 0)
	}
	m = &broker.Message{
		Body: e.Body, ID: e.MessageID, CorrelationID: e.CorrelationID, ReplyTo: e.ReplyTo, ContentType: e.ContentType,
		ContentEncoding: e.ContentEncoding, Type: e.MessageType, AppID: e.AppID, Timestamp: e.Timestamp, Priority: e.Priority,
		Origin: broker.Origin{Exchange: e.Exchange, Key: e.Key, Queue: e.OriginQueue}, Wire: e.Wire,
	}
	if m.Headers, err = typed.Unmarshal(headers.Headers); err != nil {
		return e, nil, fmt.Errorf("triage: %w", err)
	}
	correctDelayQueueOrigin(&e, m)
	preserveOrigin(e, m, cmp.Or(to, e.Queue))
	if _, captured := m.Headers[broker.HeaderVersion]; e.OriginKnown && !e.QueueHearsay && !captured {
		// No client can write the broker's own record of a dead letter.
		c := (&broker.Stored{Message: m}).History(broker.Target{})
		c.FirstFailedAt = e.FailedAt
		c.FailedAt = e.FailedAt
		c.Error, c.FirstError = e.Error, e.Error
		c.Each(func(name string, v any) { m.Headers[name] = v })
	}
	preserveGroup(e, m)
	if e.OriginHearsay {
		m.Headers[broker.HeaderHearsay] = true
	}
	return e, m, nil
}

// checkWhole refuses a line from which the message cannot be rebuilt.
func (e *Entry) checkWhole() error {
	switch {
	case e.Type == "message_without_hidden_values":
		return errMasked
	case e.Type != "message" || e.Queue == "":
		return errors.New("triage: no exported message")
	case len(e.Body) != e.Size:
		return fmt.Errorf("triage: its body has %d bytes, and %d when it was written: take the output of export, and change a message with edit", len(e.Body), e.Size)
	case e.Envelope != "" && e.Wire == "":
		return errors.New("triage: the message was in an envelope, which this line lacks: take the output of export")
	case e.Wire != "" && !json.Valid([]byte(e.Wire)):
		return errors.New("triage: its field wire is damaged")
	}
	return nil
}

// preserveOrigin corrects failure headers whose origin the driver did not trust. In a parked queue it would be
// trusted. Without a confirmed origin, the message comes from where it was found.
func preserveOrigin(e Entry, m *broker.Message, to string) {
	switch {
	case to == e.OriginQueue: // the operator has chosen it
	case e.QueueHearsay:
		m.Origin = broker.Origin{Queue: e.Queue}
		m.Headers[broker.HeaderUnconfirmed] = true // a library's claim stays, and the name of the queue may agree with it
	case !e.OriginKnown:
		m.Origin.Queue = e.Queue
	}
	if to == e.Queue && e.DeadLettered == "" && e.CaptureError != "" {
		return // it goes back as it was, and a later version may read it
	}
	if e.QueueHearsay && to == e.Queue && movedAfterReplay(&broker.Stored{Queue: to, Message: m}) {
		// The library's claim says nothing without these two fields. Alone, they are not failure headers that a
		// driver could trust.
		maps.DeleteFunc(m.Headers, func(name string, _ any) bool {
			return broker.CaptureField(name) && name != broker.HeaderQueue && name != broker.HeaderExchange
		})
		return
	}
	c, _ := broker.ReadCapture(func(name string) (any, bool) { v, there := m.Headers[name]; return v, there }, "")
	if c != nil && c.Origin == m.Origin {
		return
	}
	// Invalid failure headers are removed, too: a driver may write them in a form that is valid.
	maps.DeleteFunc(m.Headers, func(name string, _ any) bool { return broker.CaptureField(name) })
	if c != nil {
		c.History(m.Origin).Each(func(name string, v any) { m.Headers[name] = v })
	}
}

// movedAfterReplay reports whether another library has given up on a replayed copy.
func movedAfterReplay(m *broker.Stored) bool {
	claim := dlqformat.Origin(letterOf(m))
	return claim.Moved && replayedTo(m, claim) != ""
}

// preserveGroup records why the broker dead-lettered the message, if its failure headers have no error. Its
// group depends on that.
func preserveGroup(e Entry, m *broker.Message) {
	c, err := broker.ReadCapture(func(name string) (any, bool) { v, there := m.Headers[name]; return v, there }, "")
	if err != nil || c == nil || c.Error != "" || e.Error != "" || e.DeadLettered == "" {
		return
	}
	c.Error = Failure(&broker.Stored{Message: m, Capture: c, DeadLettered: e.DeadLettered})
	for _, d := range e.Deaths { // the group may be named after a delay queue
		text := fingerprint.WithMessageType(fingerprint.NoError+e.DeadLettered+", from "+d.Queue, typeForGroup(m))
		if ids := []string{e.Group}; fingerprint.Selects(ids, text) && !fingerprint.Selects(ids, c.Error) {
			c.Error = text
		}
	}
	c.Each(func(name string, v any) { m.Headers[name] = v })
}
