package triage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/queues"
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
	if l.err != nil {
		return l
	}
	l.there = l.index.has(mark, e, m, queue)
	if !l.there {
		l.confirm, l.err = i.send(original, a, m)
	}
	return l
}

func (i *importRun) send(original *broker.Stored, a broker.Action, m *broker.Message) (confirm func() error, err error) {
	_, why, err := i.Veto.apply(original, a)
	switch {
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
	there := &queueIndex{marks: map[string]bool{}, others: map[messageKey]int{}, returned: map[string][]messageKey{}}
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
