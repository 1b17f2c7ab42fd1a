package kafka

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ optional.KeyBuffer = (*session)(nil)

// IsBlockedByKeys implements [optional.KeyBuffer]: the waiting records of some keys have stopped a partition.
func (s *session) IsBlockedByKeys() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	return slices.ContainsFunc(s.assigned.partitions, func(p *partition) bool {
		isBlocked := func(e *entry) bool { return s.isKeyBlocked(p, e, now) }
		return p.kind == appTopic && p.isBlockedByKeys(p.room(s.commits.metadataLimit), isBlocked)
	})
}

// isBlockedByKeys reports whether the ledger or the buffer ends before the first record that could run.
func (p *partition) isBlockedByKeys(room int, isBlocked func(*entry) bool) bool {
	if len(p.tails) > 0 {
		room -= room / 16 // as in claim
	}
	used, previous := p.ledgerSize()
	hasBlocked := false
	for _, e := range p.waiting {
		if p.tailOf(e) != nil {
			continue
		}
		if e.offset >= p.next {
			used += e.maxSize(previous)
			previous = e.offset
			if used > room {
				return hasBlocked
			}
		}
		if hasBlocked = isBlocked(e); !hasBlocked {
			return false
		}
	}
	return hasBlocked && p.isBufferFull
}
