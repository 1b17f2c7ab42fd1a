package queuesession

import (
	"sync"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

// inexactMatches counts the messages that a removal leaves, and that the filter of its flags would have added.
type inexactMatches struct {
	mu      sync.Mutex
	byQueue map[string]int
	noted   bool
}

// record takes the count of one scan. A command may scan a queue several times.
func (m *inexactMatches) record(queue string, messages int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.byQueue[queue] = max(m.byQueue[queue], messages)
}

// takeTotal is 0 once it has returned more.
func (m *inexactMatches) takeTotal() (total int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.noted {
		return 0
	}
	for _, messages := range m.byQueue {
		total += messages
	}
	m.noted = total > 0
	return total
}

// ForRemoval makes the flags select only what they spell exactly, also in a preview, because a released discard must not
// take more than it did.
func (f *Selector) ForRemoval() { f.inexact = &inexactMatches{byQueue: map[string]int{}} }

// NoteInexact says, once, if the filter for which the flags are shorthand selects more than the removal does.
func (f *Selector) NoteInexact(r *cmdutil.Runtime) {
	if f.inexact == nil {
		return
	}
	leftOut := f.inexact.takeTotal()
	if leftOut == 0 {
		return
	}
	s, _ := f.Selection() // the scans have used it
	r.Warnf("this leaves %s that other commands select with these flags. A removal takes only exact spellings, and enters a list only with * or a position",
		textfmt.Count(leftOut, "message"))
	r.Notef("  to include them, replace the flags with:   --filter %s", textfmt.ShellWord(string(FilterOf(s))))
}
