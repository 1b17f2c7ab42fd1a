package triage

import (
	"bufio"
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
	"github.com/holdfast-mq/holdfast/internal/cause"
	"github.com/holdfast-mq/holdfast/internal/dialect"
	"github.com/holdfast-mq/holdfast/internal/typed"
)

// Importer is what [Import] needs from a driver.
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

	// Enter is called before Import looks at the messages of a queue, which may have a cost. source is where the first
	// message for it has failed. An error prevents the look. Enter may be nil.
	Enter func(queue, source string) error

	// Told is called after each line with the counts so far. Bad is called for a line
	// that contains no message, or whose message the broker does not accept. Both may
	// be nil.
	Told func(Imported)
	Bad  func(line int, err error)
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
// of ctx.
func Import(ctx context.Context, b Importer, r io.Reader, o ImportOptions) (Imported, error) {
	send, end := broker.PublishMany(ctx, b)
	defer end()
	i := &importing{
		ImportOptions: o, to: b, publish: send.AndWait, there: map[string]*waiting{}, used: map[string]bool{}, equal: map[string]int{},
		done: Imported{Queues: map[string]int{}},
	}
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		i.number++
		if i.number == 1 {
			line = bytes.TrimPrefix(line, []byte("\ufeff")) // a byte order mark, which some editors write
		}
		if len(bytes.TrimSpace(line)) > 0 {
			i.done.Lines++
			if err := i.line(ctx, line); err != nil {
				return i.done, err
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return i.done, nil
		case err != nil:
			return i.done, err
		}
		if o.Told != nil {
			o.Told(i.done)
		}
	}
}

type importing struct {
	ImportOptions
	to      Importer
	publish func(broker.Target, *broker.Message) error
	there   map[string]*waiting // by queue
	used    map[string]bool     // marks of earlier imports
	equal   map[string]int      // dead letters so far, by all that tells them apart
	number  int                 // of the line
	done    Imported
}

// waiting is what is in a queue already.
type waiting struct {
	marks    map[string]bool     // of earlier imports
	others   map[failed]int      // the other messages
	returned map[string][]failed // those of the others that a failure store gave back, by its mark
}

// add does not take the mark of a failure store for an import's: an export of that message may be older than the mark.
func (w *waiting) add(m *broker.Stored) {
	mark := textOf(m.Message.Headers[broker.HeaderImported])
	if _, err := hex.DecodeString(mark); mark != "" && err == nil {
		w.marks[mark] = true
		if own := failureMark(NewEntry(m, Detail{}), m.Message); own != "" { // it may have failed again since that import
			w.marks[own] = true
		}
		return
	}
	key := failedOf(NewEntry(m, Detail{}), m.Message)
	if w.others[key]++; mark != "" {
		w.returned[mark] = append(w.returned[mark], key)
	}
}

// take uses up one of the other messages.
func (w *waiting) take(key failed) bool {
	if w.others[key] == 0 {
		return false
	}
	w.others[key]--
	return true
}

// failed identifies a message that no import has marked.
type failed struct {
	id string // of the failure, where it has one
	at int64  // when it failed, if it has no id at all
	content
}

func failedOf(e Entry, m *broker.Message) failed {
	f := failed{id: e.ID, content: contentOf(m)}
	if e.ID == "" && e.MessageID == "" {
		f.at = e.FailedAt.Unix()
	}
	return f
}

// has reports whether the message of a line is already in the queue. Each message matches only one line, because two may
// be equal. A message that the export removed counts as absent, unless a mark or an id distinguishes it from an equal
// one.
func (w *waiting) has(mark string, e Entry, m *broker.Message) bool {
	return w.marks[mark] || slices.ContainsFunc(w.returned[mark], w.take) ||
		(e.ID != "" || e.Removal == "") && w.take(failedOf(e, m))
}

func (i *importing) line(ctx context.Context, line []byte) error {
	e, m, err := readEntry(line, i.Queue)
	if err != nil {
		i.bad(err)
		return nil
	}
	queue := i.Queue
	if queue == "" {
		queue = e.Queue
	}
	mark := i.markOf(line, e, m)
	to := broker.Target{Queue: queue, Key: e.Key}
	if queue == e.OriginQueue { // the counts of its capture are spent there
		if to, err = backToWork(e, m); err != nil {
			i.bad(err)
			return nil
		}
	}
	m.Headers[broker.HeaderImported] = mark
	there, err := i.look(ctx, queue, e.OriginQueue)
	switch {
	case err != nil:
	case there.has(mark, e, m):
		i.done.There++
		return nil
	case !i.DryRun:
		err = i.publish(to, m)
	}
	switch {
	case broker.OfOne(err):
		i.bad(err)
		return nil
	case err == nil:
		i.done.Moved++
		i.done.Queues[queue]++
		there.marks[mark] = true
	}
	return err
}

func (i *importing) bad(err error) {
	i.done.Bad++
	if i.Bad != nil {
		i.Bad(i.number, err)
	}
}

// look finds out once what is in a queue.
func (i *importing) look(ctx context.Context, queue, source string) (*waiting, error) {
	if there, known := i.there[queue]; known {
		return there, nil
	}
	if i.Enter != nil {
		if err := i.Enter(queue, source); err != nil {
			return nil, err
		}
	}
	there := &waiting{map[string]bool{}, map[failed]int{}, map[string][]failed{}}
	_, err := List(ctx, i.to, Place{Queue: queue}, ListOptions{}, func(m *broker.Stored) error {
		there.add(m)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", queue, err)
	}
	i.there[queue] = there
	return there, nil
}

// markOf returns a mark that identifies the message of a line, even after another export. It prefers the failure's id
// with its time to the nanosecond. Failing that, it uses the mark of an earlier import, then the producer's id, then the
// line itself. Two equal messages get different marks, based on how many came before them or on their positions.
func (i *importing) markOf(line []byte, e Entry, m *broker.Message) string {
	earlier := textOf(m.Headers[broker.HeaderImported])
	sum := sha256.Sum256(line)
	switch own := failureMark(e, m); {
	case own != "":
		return own
	case earlier != "" && !i.used[earlier]: // somebody may have copied it to other messages
		i.used[earlier] = true
		return earlier
	case e.MessageID != "" && !e.FailedAt.IsZero(): // a dead letter's time has only whole seconds
		same := fmt.Sprintf("%q %d %x", e.MessageID, e.FailedAt.Unix(), contentOf(m))
		i.equal[same]++
		sum = sha256.Sum256(fmt.Appendf(nil, "%s %d", same, i.equal[same]))
	}
	return hex.EncodeToString(sum[:8])
}

// failureMark is empty unless the failure has an id and a precise time.
func failureMark(e Entry, m *broker.Message) string {
	if e.ID == "" || e.FailedAt.Nanosecond() == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %x", e.ID, e.FailedAt.UnixNano(), contentOf(m)))
	return hex.EncodeToString(sum[:8])
}

// readEntry reads a line of an export, and rebuilds its message for the queue to, or else for the one that it was in.
func readEntry(line []byte, to string) (e Entry, m *broker.Message, err error) {
	var headers struct {
		Headers json.RawMessage `json:"headers"`
	}
	if err := cmp.Or(json.Unmarshal(line, &e), json.Unmarshal(line, &headers)); err != nil {
		return e, nil, fmt.Errorf("triage: not a JSON line of an export: %w", err)
	}
	switch {
	case e.Type != "message" || e.Queue == "":
		return e, nil, errors.New("triage: no exported message")
	case len(e.Body) != e.Size:
		return e, nil, fmt.Errorf("triage: its body has %d bytes, and %d when it was written: take the output of export, and change a message with edit", len(e.Body), e.Size)
	}
	e.restoreBinary()
	if e.FarTimestamp != 0 {
		e.Timestamp = time.Unix(e.FarTimestamp, 0)
	}
	m = &broker.Message{
		Body: e.Body, ID: e.MessageID, CorrelationID: e.CorrelationID, ReplyTo: e.ReplyTo, ContentType: e.ContentType,
		ContentEncoding: e.ContentEncoding, Type: e.MessageType, AppID: e.AppID, Timestamp: e.Timestamp,
		Origin: broker.Origin{Exchange: e.Exchange, Key: e.Key, Queue: e.OriginQueue},
	}
	if m.Headers, err = typed.Unmarshal(headers.Headers); err != nil {
		return e, nil, fmt.Errorf("triage: %w", err)
	}
	correctDelay(&e, m)
	keepOrigin(e, m, cmp.Or(to, e.Queue))
	if _, captured := m.Headers[broker.HeaderVersion]; e.OriginKnown && !e.QueueHearsay && !captured {
		// No client can write the broker's own record of a dead letter.
		c := (&broker.Stored{Message: m}).History(broker.Target{})
		c.FirstFailedAt, c.FailedAt = e.FailedAt, e.FailedAt
		c.Error, c.FirstError = e.Error, e.Error
		c.Each(func(name string, v any) { m.Headers[name] = v })
	}
	keepGroup(e, m)
	if e.OriginHearsay {
		m.Headers[broker.HeaderHearsay] = true
	}
	return e, m, nil
}

// keepOrigin corrects a capture whose origin the driver did not believe. In a parked queue it would be trusted. Without a
// confirmed origin, the message comes from where it was found.
func keepOrigin(e Entry, m *broker.Message, to string) {
	switch {
	case to == e.OriginQueue: // the operator has chosen it
	case e.QueueHearsay:
		m.Origin = broker.Origin{Queue: e.Queue}
		m.Headers[broker.HeaderUnconfirmed] = true // a library's claim stays, and the name of the place may agree with it
	case !e.OriginKnown:
		m.Origin.Queue = e.Queue
	}
	if to == e.Queue && e.DeadLettered == "" && e.CaptureError != "" {
		return // it goes back as it was, and a later version may read it
	}
	if e.QueueHearsay && to == e.Queue && movedAfterReplay(&broker.Stored{Queue: to, Message: m}) {
		// The library's claim says nothing without these two fields. Alone, they are no capture that a driver could trust.
		maps.DeleteFunc(m.Headers, func(name string, _ any) bool {
			return broker.CaptureField(name) && name != broker.HeaderQueue && name != broker.HeaderExchange
		})
		return
	}
	c, _ := broker.ReadCapture(func(name string) (any, bool) { v, there := m.Headers[name]; return v, there }, "")
	if c != nil && c.Origin == m.Origin {
		return
	}
	// An invalid capture goes, too: a driver may write its fields in a form that is valid.
	maps.DeleteFunc(m.Headers, func(name string, _ any) bool { return broker.CaptureField(name) })
	if c != nil {
		c.History(m.Origin).Each(func(name string, v any) { m.Headers[name] = v })
	}
}

// movedAfterReplay reports whether another library has given up on a replayed copy.
func movedAfterReplay(m *broker.Stored) bool {
	claim := dialect.Origin(envelope(m))
	return claim.Moved && replayedTo(m, claim) != ""
}

// keepGroup records why the broker gave up on the message, if its capture has no error. Its group depends on that.
func keepGroup(e Entry, m *broker.Message) {
	c, err := broker.ReadCapture(func(name string) (any, bool) { v, there := m.Headers[name]; return v, there }, "")
	if err != nil || c == nil || c.Error != "" || e.Error != "" || e.DeadLettered == "" {
		return
	}
	c.Error = Failure(&broker.Stored{Message: m, Capture: c, DeadLettered: e.DeadLettered})
	for _, d := range e.Deaths { // the group may be named after a delay queue
		if text := unrecorded + e.DeadLettered + ", from " + d.Queue; cause.ID(text) == e.Group && cause.ID(c.Error) != e.Group {
			c.Error = text
		}
	}
	c.Each(func(name string, v any) { m.Headers[name] = v })
}
