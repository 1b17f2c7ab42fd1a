package kafka

// The copies wait in a [batcher], because one produce request costs the broker as much as the one offset commit that a
// whole prefetch of successful records needs.

// A record keeps its slot of the prefetch until its copy is stored. Records whose copies wait for a batch take up at
// most one in this many slots.
const slotsPerWaitingCopy = 16

// copyBatchSize returns how many copies to collect for one request. That is 1 unless the handlers have plenty of other
// records to go on with (backlogged). If the consumer orders records by a key of its own (CallerOrders), the session
// cannot tell, since those records may be waiting behind the failed one.
func (s *session) copyBatchSize() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.backlogged || s.sub.CallerOrders {
		return 1
	}
	return max(s.prefetch/slotsPerWaitingCopy, 1)
}
