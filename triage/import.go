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
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// An import publishes the lines of an export again. It gives each message a mark, which is a header that identifies its
// line. So an import can be repeated after a kill: it skips the messages whose mark is already in their queue.
//
// This file has the loop over the lines. import_entry.go rebuilds a message from its line, import_replay.go decides
// what to send, import_index.go recognises the messages that are already there, and import_window.go waits for the
// confirmations and counts the results.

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

	// Enter is called before Import scans a destination for the messages that it already has. A scan may count as a
	// delivery, so this is the moment to ask a person. source is the queue in which the first message for that
	// destination has failed. An error prevents the scan. Enter may be nil.
	Enter func(queue, source string) error

	// Progress is called after each line with the counts so far. Bad is called for a line
	// that contains no message, or whose message the broker does not accept. Both may
	// be nil.
	Progress func(Imported)
	Bad      func(line int, err error)

	// Veto can refuse single messages, whose lines then count as bad. It is also asked in a dry run, and may be nil.
	Veto Veto

	// Formats is set by the holdfast command: see [broker.Message].Formats. Leave it nil.
	Formats *formats.Formats

	// Risks adjust Holdfast's own check of each message.
	Risks RiskOptions
}

// Imported counts what an import has done.
type Imported struct {
	Lines int `json:"lines"`
	Moved int `json:"moved"` // published, confirmed and routed
	There int `json:"there"` // skipped, because the message was in its queue already
	Bad   int `json:"bad"`   // the line has no message, or its message was refused

	// Queues has the number of moved messages for each destination.
	Queues map[string]int `json:"queues,omitempty"`
}

// Import puts back the messages that [Export] has written. Each one is confirmed and routed. It leaves out messages
// that are already in their queue, so you can run it again if it was killed. It recognises them by a header that an
// import adds ([broker.HeaderImported]) or, in a failure queue, also by their content. It cannot see a message
// that another reader has, or that a failure store has taken, and duplicates it.
//
// A wrong line does not stop the others. Import returns errors of the broker, of r and of ctx, and stops at a line over
// 256 MiB. It refuses a JSON array and indented JSON as a whole.
func Import(ctx context.Context, driver Importer, r io.Reader, o ImportOptions) (Imported, error) {
	o.Veto = o.Risks.addCheck(ctx, o.Veto, driver, queues.Move{Kind: queues.Import}, o.DryRun)
	sendCtx, cancel := wait.GracePeriod(ctx, confirmGrace)
	defer cancel()
	send, closePublisher := broker.PublishMany(sendCtx, driver)
	defer closePublisher()
	run := &importRun{
		importWindow: newImportWindow(o), importer: driver, publish: send,
		indexes: map[string]*queueIndex{}, usedMarks: map[string]bool{}, equalCounts: map[string]int{},
		inPlace: map[string]map[messageKey]*RefusalError{},
	}
	err := run.importLines(ctx, newExportLines(r).next)
	run.flush()
	return run.outcome, cmp.Or(run.fatal, err)
}

// importRun is one call of [Import].
type importRun struct {
	*importWindow
	importer    Importer
	publish     broker.Send
	indexes     map[string]*queueIndex // by queue
	usedMarks   map[string]bool        // the marks of earlier imports that markOf has reused for a line
	equalCounts map[string]int         // for markOf: how many dead letters had the same id, time and content

	inPlace map[string]map[messageKey]*RefusalError // by work queue: the messages that wait in place there, with their refusals
}

func (run *importRun) importLines(ctx context.Context, next func() ([]byte, error)) error {
	for number := 1; run.fatal == nil; number++ {
		line, err := next()
		if len(bytes.TrimSpace(line)) > 0 {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			started := run.beginLine(ctx, line)
			started.number = number
			run.add(started, len(line))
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

// beginLine publishes the message of a line, unless its queue has it already. It does not wait for the confirmation.
func (run *importRun) beginLine(ctx context.Context, line []byte) importedLine {
	e, m, err := readEntry(line, run.Queue, run.Formats)
	if err != nil {
		return importedLine{err: err, unsendable: true}
	}
	queue := cmp.Or(run.Queue, e.Queue)
	mark := run.markOf(line, e, m)
	original := storedOf(e, m)
	outgoing, action, err := importedCopy(e, m, queue)
	if err != nil {
		return importedLine{err: err, unsendable: true}
	}
	outgoing.Headers[broker.HeaderImported] = mark
	if e.UserID != "" && broker.TraitsOf(run.importer).UserIDs {
		outgoing.Headers[optional.HeaderUserID] = optional.OriginalUserID(e.UserID)
	}
	result := importedLine{queue: queue, mark: mark}
	// Finish the earlier lines first in two cases. If an equal line is in flight, its result decides whether this one
	// is needed. And before the first scan of a queue, the callback Enter may wait for a person.
	if run.inFlight[mark] || run.indexes[queue] == nil {
		run.flush()
	}
	if run.fatal != nil {
		return importedLine{err: run.fatal}
	}
	result.index, result.err = run.indexQueue(ctx, queue, e.OriginQueue)
	if result.err != nil {
		return result
	}
	refusal, err := run.stillInPlace(ctx, e, m)
	switch {
	case err != nil:
		result.err = err
		return result
	case refusal != nil && queue != e.Queue && queue != e.OriginQueue:
		result.err = fmt.Errorf("%w: %w", broker.ErrRefused, refusal)
		return result
	}
	result.alreadyThere = refusal != nil || result.index.takeMatch(mark, e, outgoing, queue)
	if !result.alreadyThere {
		result.confirm, result.err = run.send(original, action, outgoing)
	}
	return result
}

// send publishes m to the target of the action, unless the veto refuses the original, which is the message as it was
// exported. confirm is nil if nothing was sent.
func (run *importRun) send(original *broker.Stored, a broker.Action, m *broker.Message) (confirm func() error, err error) {
	_, why, err := run.Veto.apply(original, a)
	switch {
	case why != nil:
		return nil, fmt.Errorf("%w: %w", broker.ErrRefused, why)
	case err != nil || run.DryRun:
		return nil, err
	}
	return run.publish(a.Target, m)
}

// indexQueue returns the messages that a queue had before the import. It scans each queue once.
func (run *importRun) indexQueue(ctx context.Context, queue, source string) (*queueIndex, error) {
	if index, known := run.indexes[queue]; known {
		return index, nil
	}
	if run.Enter != nil {
		if err := run.Enter(queue, source); err != nil {
			return nil, err
		}
	}
	index := &queueIndex{marks: map[string]bool{}, unmarked: map[messageKey]int{}, givenBack: map[string][]messageKey{}}
	_, err := List(ctx, run.importer, Place{Queue: queue}, ListOptions{}, func(m *broker.Stored) error {
		index.add(m)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", queue, err)
	}
	run.indexes[queue] = index
	return index, nil
}

// stillInPlace returns a refusal if the message of a line has waited in place, and still does, so that an import would
// double it. It may have gone from held to retrying since the export, or back.
func (run *importRun) stillInPlace(ctx context.Context, e Entry, m *broker.Message) (refusal *RefusalError, err error) {
	if !e.InPlace {
		return nil, nil
	}
	inPlaceQueues := queues.ToolsOf(run.importer).InPlaceQueues
	if inPlaceQueues == nil {
		return nil, nil
	}
	waiting, known := run.inPlace[e.OriginQueue]
	if !known {
		waiting = map[messageKey]*RefusalError{}
		hold, retry := inPlaceQueues(e.OriginQueue)
		for _, queue := range []string{hold, retry, hold} { // twice, for one that is held between the scans
			_, err := List(ctx, run.importer, Place{Queue: queue}, ListOptions{}, func(m *broker.Stored) error {
				if m.InPlace != "" {
					waiting[messageKeyOf(NewEntry(m, Detail{NoGroup: true}), m.Message)] = queues.RefusalInPlace(m)
				}
				return nil
			})
			if err != nil && !errors.Is(err, broker.ErrMissing) {
				return nil, fmt.Errorf("%s: %w", queue, err)
			}
		}
		run.inPlace[e.OriginQueue] = waiting
	}
	return waiting[messageKeyOf(e, m)], nil
}
