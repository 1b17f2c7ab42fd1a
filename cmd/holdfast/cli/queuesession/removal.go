package queuesession

import (
	"sync"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Flags such as --field are shorthand for a filter, which matches loosely: for example, it looks into lists. In earlier
// releases the flags matched exactly, and a script that discards messages must not lose more of them after an upgrade.
// So a removal takes only exact matches, and says how many more the filter would have selected.

// MatchExactly makes the flags select only what they spell exactly. Call it before a discard or an export --remove.
func (s *Selector) MatchExactly() { s.inexact = &inexactMatches{byQueue: map[string]int{}} }

// TakeInexactNotices returns a warning if the scans so far have left messages that match only loosely. It does so once.
func (s *Selector) TakeInexactNotices() (notices Notices) {
	if s.inexact == nil {
		return nil
	}
	leftOut := s.inexact.takeTotal()
	if leftOut == 0 {
		return nil
	}
	selection, _ := s.Selection() // The scans have used it, so it is valid.
	notices.Warnf("this leaves %s that other commands select with these flags. A removal takes only exact spellings, and enters a list only with * or a position",
		textfmt.Count(leftOut, "message"))
	notices.Notef("  to include them, replace the flags with:   --filter %s", textfmt.ShellWord(string(FilterOf(selection))))
	return notices
}

// inexactMatches counts the messages that match only loosely.
type inexactMatches struct {
	mu       sync.Mutex
	byQueue  map[string]int
	wasTaken bool
}

// record takes the count of one scan. A command may scan a queue several times, so the counts are not added up.
func (m *inexactMatches) record(queue string, messages int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.byQueue[queue] = max(m.byQueue[queue], messages)
}

// takeTotal returns the count of all queues. After it has once returned more than 0, it returns 0.
func (m *inexactMatches) takeTotal() (total int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.wasTaken {
		return 0
	}
	for _, messages := range m.byQueue {
		total += messages
	}
	m.wasTaken = total > 0
	return total
}
