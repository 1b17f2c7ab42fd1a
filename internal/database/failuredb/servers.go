package failuredb

// Each server (a process of holdfast serve) stores a record with each heartbeat, and removes it at a clean stop. From a
// record that was left behind, the next server works out whether a failover or a restore may have lost commits.

import (
	"strings"
	"time"
)

// CounterServedAt is the time of the last heartbeat of any server.
const CounterServedAt = "served_at"

// StopBackdating is subtracted from the time that a server writes to [CounterServedAt] at a clean stop. So a value that
// is younger than this is a heartbeat, and not a stop.
const StopBackdating = 12 * time.Second

// A record is stored as three counters, which every transaction loads anyway. The server's id follows each prefix.
const (
	prefixRunning  = "running "
	prefixTimeline = "timeline "
	prefixCoverage = "coverage "
)

// Coverage says which commits of a server outlast a failover.
type Coverage int64

// The coverages.
const (
	CoversNothing  Coverage = iota // a failover may lose any of them
	CoversFailures                 // the server waits for the standbys before it acknowledges failed messages at the broker
	CoversAll                      // the database has each commit wait for a synchronous standby
)

// Server is the last heartbeat of a server that has not recorded a stop.
type Server struct {
	ID       string
	At       time.Time
	Timeline int64 // PostgreSQL's timeline, which grows with each promotion; 0 if it is not known
	Coverage Coverage
}

// Precedes reports whether a standby has been promoted since the heartbeat, given the database's current timeline.
func (s Server) Precedes(timeline int64) bool { return s.Timeline != 0 && s.Timeline < timeline }

// Servers returns the records by id. It makes no query.
func (t *Tx) Servers() map[string]Server {
	all := map[string]Server{}
	for name, at := range t.Counters {
		if id, is := strings.CutPrefix(name, prefixRunning); is {
			all[id] = Server{id, TimeOf(at), t.Counters[prefixTimeline+id], Coverage(t.Counters[prefixCoverage+id])}
		}
	}
	return all
}

// SaveServer stores a record. It writes only the counters that have changed.
func (t *Tx) SaveServer(s Server) {
	for prefix, n := range map[string]int64{prefixRunning: s.At.UnixMicro(), prefixTimeline: s.Timeline, prefixCoverage: int64(s.Coverage)} {
		if t.Counters[prefix+s.ID] != n {
			t.SetCounter(prefix+s.ID, n)
		}
	}
}

// RemoveServer removes a record. If its server still runs, the next heartbeat adds the record again.
func (t *Tx) RemoveServer(id string) {
	t.DeleteCounters(prefixRunning+id, prefixTimeline+id, prefixCoverage+id)
}
