package failures

import (
	"time"

	"github.com/holdfast-mq/holdfast/triage"
)

// A worker that polls, as those of Symfony and Laravel do, is no consumer to the broker.
// The only sign of it is that its queue becomes empty.

// emptyAt returns EmptyAt for a new sighting.
func (s *Sighting) emptyAt(previous time.Time) time.Time {
	if s.Trouble == "" && s.Consumers == 0 && s.Ready == 0 {
		return s.At
	}
	return previous
}

// whyUnconsumed says why nobody may have got the copies in a queue, or returns "". Other messages
// wait between two polls, so a backlog is tolerated for the time of grace.
func (p *planRecord) whyUnconsumed(target *Target, grace time.Duration) string {
	why := "queue " + target.Queue + " has no consumer"
	switch seen := &target.Seen; {
	case seen.Consumers != 0:
	case target.Ours, seen.Detour: // Holdfast's consumers do not poll
		return why
	case !seen.EmptyAt.After(p.Trial.SentAt), seen.At.Sub(seen.EmptyAt) > grace:
		return why + ", and no worker has emptied it"
	case seen.rules().TTL != nil, p.Expiration != "" && p.Expiration != triage.ExpirationDrop:
		return why + ", and the copies may have expired there. If its worker polls, make a plan without a trial"
	}
	return ""
}

// mayBeRequeued reports whether a worker may have died with a copy, which then waits again.
func (p *planRecord) mayBeRequeued(t *tx) bool {
	for i, target := range withQueueStatus(t, p.Targets) {
		if p.Trial.Targets[i] && target.Seen.Consumers == 0 && target.Seen.Ready != 0 {
			return true
		}
	}
	return false
}
