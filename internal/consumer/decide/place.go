package decide

// A message that waits in the consumer to keep its place stays unacknowledged. So the broker counts each restart
// meanwhile as a delivery, whereas a copy would have started that count again.

// CanSpareDelivery reports whether a new delivery may wait in its place. It may not if a restart could get it parked for
// its crashes, or taken away at the broker's own limit on deliveries.
func CanSpareDelivery(p *Policy, f *Facts) bool {
	if !f.BrokerCounts { // Policy.Crashes is then below that limit
		return f.Crashes+1 < p.Crashes
	}
	next := *f
	next.Attempt++
	return !f.isLastDelivery() && next.Unsettled(p) < p.Crashes
}

// IsCopyOfFailure reports whether the delivery is the copy of a message that has been retried, held or postponed.
func (f *Facts) IsCopyOfFailure() bool { return f.BaseAttempt > 1 || f.Lap > 0 || f.hadTurn() }
