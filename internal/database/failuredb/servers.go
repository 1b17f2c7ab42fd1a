package failuredb

import (
	"strings"
	"time"
)

// CounterServedAt is when a server has last reported. The servers of every release write it.
const CounterServedAt = "served_at"

// StopBackdating is subtracted from [CounterServedAt] at a clean stop, by every release.
const StopBackdating = 12 * time.Second

// OlderServer is the id of all servers of the releases that keep no [Server] record and wait for no standby.
const OlderServer = "older"

// A store that is not migrated needs the records too, so they are counters. A server's id follows each prefix.
const (
	prefixRunning  = "running "
	prefixTimeline = "timeline "
	prefixCoverage = "coverage "

	counterExplained = "explained_at" // a value of served_at whose writer has no record any more
)

// Coverage says which commits of a server outlast a failover.
type Coverage int64

// The coverages.
const (
	CoversNothing Coverage = iota
	CoversFailures
	CoversAll
)

// Server is the last heartbeat of a server that has not recorded a stop.
type Server struct {
	ID       string
	At       time.Time
	Timeline int64 // 0 if it is not known
	Coverage Coverage
}

// Precedes reports whether a standby has been promoted since the heartbeat.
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

// SaveServer writes what has changed.
func (t *Tx) SaveServer(s Server) {
	for prefix, n := range map[string]int64{prefixRunning: s.At.UnixMicro(), prefixTimeline: s.Timeline, prefixCoverage: int64(s.Coverage)} {
		if t.Counters[prefix+s.ID] != n {
			t.SetCounter(prefix+s.ID, n)
		}
	}
}

// RemoveServer removes a record. If that server still runs, its next heartbeat adds it again.
func (t *Tx) RemoveServer(id string) {
	if at := t.Counters[CounterServedAt]; id != OlderServer && at == t.Counters[prefixRunning+id] {
		t.SetCounter(counterExplained, at)
	}
	names := []string{prefixRunning + id, prefixTimeline + id, prefixCoverage + id}
	t.Exec(`DELETE FROM {counters} WHERE name = ANY($1)`, names)
	for _, name := range names {
		delete(t.Counters, name)
	}
}

// OlderServerWroteLast reports whether [CounterServedAt] is the heartbeat or the stop of an [OlderServer].
func (t *Tx) OlderServerWroteLast() bool {
	at := t.Counters[CounterServedAt]
	for id, s := range t.Servers() {
		if id != OlderServer && s.At.UnixMicro() == at {
			return false
		}
	}
	return at != t.Counters[counterExplained]
}

// OlderServerRuns reports whether an [OlderServer] has just sent a heartbeat.
func (t *Tx) OlderServerRuns() bool {
	at := t.Servers()[OlderServer].At
	if t.OlderServerWroteLast() {
		at = TimeOf(t.Counters[CounterServedAt])
	}
	return t.Now.Sub(at) < StopBackdating
}
