package outbox

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/store"
)

// loginCheckInterval is how often the relay checks its login.
const loginCheckInterval = 15 * time.Second

// monitorLogin checks the login at the broker, so that a wrong password or an outage shows up without a row. The
// publishers cannot tell: an outlet may notice a lost connection only with its next row.
func (r *Relay) monitorLogin(ctx context.Context) {
	door, ok := r.cfg.Broker.(broker.Door)
	if !ok {
		return
	}
	var b backoff
	for ctx.Err() == nil {
		bounded, cancel := context.WithTimeout(ctx, openTimeout)
		err := door.Login(bounded)
		cancel()
		if ctx.Err() != nil {
			return
		}
		delay := loginCheckInterval
		if err == nil {
			b.reset()
		} else {
			delay = b.next(minBackoff, loginCheckInterval)
		}
		r.trackError(&r.loginErr, err, RelayEvent{Kind: RelayClosed, Wait: delay, Err: err}, RelayEvent{Kind: RelayOpened})
		wait.Sleep(ctx, delay)
	}
	r.mu.Lock()
	r.loginErr = nil
	r.mu.Unlock()
}

// waitingCountInterval is how often the relay counts the rows that wait for a closed destination.
const waitingCountInterval = 10 * time.Second

// monitorWaitingRows lets [Relay.Status] say how many rows wait where. It asks the database only while a destination is closed
// or rows are refused.
func (r *Relay) monitorWaitingRows(ctx context.Context) {
	refusals := int64(0)
	for delay := waitingCountInterval; wait.Sleep(ctx, delay); {
		was := refusals
		refusals = r.counters.refusals.Load()
		r.mu.Lock()
		known := len(r.waiting) + len(r.closedAndEmpty)
		r.mu.Unlock()
		if refusals == was && known == 0 && len(r.publishers.closedDestinations()) == 0 {
			delay = waitingCountInterval
			continue
		}
		start := r.now()
		status, err := r.cfg.Outbox.Status(ctx)
		delay = nextCountDelay(delay, r.now()-start, status.Groups)
		if err != nil {
			continue // the heartbeat reports what is wrong with the database
		}
		r.resetUnusedBreakers(status.Groups)
		waiting := map[string]store.Waiting{}
		for _, w := range status.Waiting(time.Now()) {
			waiting[w.Destination] = w
		}
		unneeded := r.closedWithoutRows(status.Groups)
		r.mu.Lock()
		r.waiting = waiting
		r.closedAndEmpty = unneeded
		r.mu.Unlock()
	}
}

// nextCountDelay asks a slow database less often, so that counting takes 1/300 of the time. Unless the backlog explains a
// slow answer, the wait grows in steps: the cause may be a lock or an outage.
func nextCountDelay(last, took time.Duration, groups []store.Group) time.Duration {
	const share, countOneRow = 300, time.Microsecond
	var explained time.Duration
	for _, g := range groups {
		if g.State == store.Pending {
			explained += time.Duration(g.Count) * countOneRow
		}
	}
	return max(waitingCountInterval, min(share*took, max(4*last, share*explained)))
}

// closedWithoutRows returns the closed destinations for which nothing is left to publish. Nobody will ever declare an
// exchange whose name was a mistake, so an alert about it would last until the relay is restarted.
func (r *Relay) closedWithoutRows(groups []store.Group) map[string]bool {
	closed := map[string]bool{}
	for _, c := range r.publishers.closedDestinations() {
		closed[c.Destination] = true
	}
	for _, g := range groups {
		if g.State == store.Pending || g.State == store.Publishing {
			delete(closed, g.Destination)
		}
	}
	return closed
}

// resetUnusedBreakers closes the breakers of destinations whose refused rows have all failed, expired or been removed.
func (r *Relay) resetUnusedBreakers(groups []store.Group) {
	refusing := map[string]bool{}
	for _, g := range groups {
		if g.State != store.Failed && g.Class.OfSome() {
			refusing[g.Destination] = true
		}
	}
	for _, p := range r.publishers.list() {
		if !refusing[p.name] {
			p.resetBreaker()
		}
	}
}
