package triage

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// importedLine is a line whose result is known, or will be when confirm returns.
type importedLine struct {
	number      int          // in the file, from 1
	queue, mark string       // its destination, and the value by which a later import recognises it there
	index       *queueIndex  // of that queue
	confirm     func() error // waits for the broker; nil if nothing was sent

	// alreadyThere says that the queue has the message, and unsendable that the line has no message that can be sent.
	alreadyThere, unsendable bool
	err                      error
}

// isBad reports whether the line has failed for a reason of its own, so that the import can go on.
func (l importedLine) isBad() bool { return l.unsendable || broker.ConcernsOneMessage(l.err) }

// importWindow lets an import publish further lines while earlier ones wait for their confirmation. Another goroutine
// does that waiting. The results are counted and reported in the order of the lines, on the import's own goroutine.
type importWindow struct {
	ImportOptions
	window   *sift.Window[importedLine]
	finished chan importedLine // lines whose result is known, but not yet counted
	inFlight map[string]bool   // the marks of the lines that were sent, and are not yet counted

	outcome Imported
	fatal   error // the first error that concerns more than one line
}

func newImportWindow(o ImportOptions) *importWindow {
	w := &importWindow{
		ImportOptions: o, finished: make(chan importedLine, sift.DefaultMaxCopied), inFlight: map[string]bool{},
		outcome: Imported{Queues: map[string]int{}},
	}
	w.window = sift.NewWindow(sift.DefaultMaxCopied, func(lines []importedLine) {
		for _, l := range lines {
			if l.confirm != nil {
				l.err = l.confirm()
			}
			w.finished <- l
		}
	})
	return w
}

// add takes a line that has begun, and returns when there is room for another.
func (w *importWindow) add(l importedLine, bytes int) {
	if l.confirm != nil {
		w.inFlight[l.mark] = true
	}
	w.window.Add(l, bytes)
	// Wait for the result now if no confirmation is pending, since that takes no time. Also wait after a fatal error,
	// so that it is counted before another line is sent.
	isFatal := l.err != nil && !l.isBad()
	if len(w.inFlight) == 0 || isFatal {
		w.window.Wait()
	}
	w.countFinished()
}

// flush waits for all lines, and counts them.
func (w *importWindow) flush() {
	w.window.Wait()
	w.countFinished()
}

func (w *importWindow) countFinished() {
	for len(w.finished) > 0 {
		w.count(<-w.finished)
		if w.Progress != nil { // the caller's progress callback
			w.Progress(w.outcome)
		}
	}
}

func (w *importWindow) count(l importedLine) {
	if l.confirm != nil {
		delete(w.inFlight, l.mark)
	}
	w.outcome.Lines++
	switch {
	case l.alreadyThere:
		w.outcome.There++
	case l.isBad():
		w.outcome.Bad++
		if w.Bad != nil {
			w.Bad(l.number, l.err)
		}
	case l.err != nil:
		w.fatal = cmp.Or(w.fatal, l.err)
	default:
		w.outcome.Moved++
		w.outcome.Queues[l.queue]++
		l.index.marks[l.mark] = true // a repeat of this line will be skipped
	}
}
