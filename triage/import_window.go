package triage

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// importedLine is a line whose result is known, or will be when confirm returns.
type importedLine struct {
	number      int
	queue, mark string
	index       *queueIndex
	confirm     func() error // nil if nothing was sent

	there, unreadable bool
	err               error
}

func (l importedLine) isBad() bool { return l.unreadable || broker.OfOne(l.err) }

// importWindow keeps lines in flight. It counts and reports them in their order, on its caller's goroutine.
type importWindow struct {
	ImportOptions
	window   *sift.Window[importedLine]
	finished chan importedLine
	inFlight map[string]bool // marks that were sent and not yet counted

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

func (w *importWindow) add(l importedLine, bytes int) {
	if l.confirm != nil {
		w.inFlight[l.mark] = true
	}
	w.window.Add(l, bytes)
	// If nothing is in flight, waiting costs nothing. After a fatal error, no further line must be sent.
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
		if w.Told != nil {
			w.Told(w.outcome)
		}
	}
}

func (w *importWindow) count(l importedLine) {
	if l.confirm != nil {
		delete(w.inFlight, l.mark)
	}
	w.outcome.Lines++
	switch {
	case l.there:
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
		l.index.marks[l.mark] = true
	}
}
