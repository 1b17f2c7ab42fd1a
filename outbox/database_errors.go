package outbox

import (
	"cmp"
	"maps"
	"time"
)

// storeCall is a kind of call to the database. Kinds can fail apart: on a full disk reads go on, and small writes may too.
type storeCall uint8

const (
	heartbeatCall storeCall = iota // also the check before the first heartbeat
	leaseCall
	pollCall
	claimCall
	recordCall
	pruneCall
)

// failedCallRepeatsWithin is longer than the relay waits before it repeats any call. If a failed call has not come again by
// then, the relay no longer needs it, as when another relay has taken the rows.
const failedCallRepeatsWithin = 2 * pruneInterval

// databaseErrors follows the results of a relay's calls to the database. If any success ended a failure, a full disk would
// be reported as lost and back several times a second. So only a call of the same kind does. The relay's lock guards it.
type databaseErrors struct {
	last      error // of the last call of any kind
	heartbeat error // of the last heartbeat
	failedAt  map[storeCall]time.Duration
}

// record takes the result of a call, and reports whether the database's trouble has begun or ended with it.
func (d *databaseErrors) record(call storeCall, err error, now time.Duration) (lost, back bool) {
	wasFailing := len(d.failedAt) > 0
	switch {
	case err != nil:
		d.failedAt[call] = now
	case call == heartbeatCall && d.heartbeat != nil: // an outage is over, which explains the other failures too
		clear(d.failedAt)
	default:
		delete(d.failedAt, call)
		maps.DeleteFunc(d.failedAt, func(_ storeCall, at time.Duration) bool { return now-at >= failedCallRepeatsWithin })
	}
	d.last = err
	if call == heartbeatCall {
		d.heartbeat = err
	}
	isFailing := len(d.failedAt) > 0
	return isFailing && !wasFailing, wasFailing && !isFailing
}

// current is the error for the relay's status. Without a heartbeat the relay loses its lanes, whatever else succeeds.
func (d *databaseErrors) current() error { return cmp.Or(d.last, d.heartbeat) }
