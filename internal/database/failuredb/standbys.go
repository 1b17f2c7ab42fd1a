package failuredb

// Once a server (a process of holdfast serve) has stored a failed message, it acknowledges the message at the broker.
// If PostgreSQL then failed over to a standby that lacks the commit, the message would be lost. So the server first
// waits until the standbys have the commit, by polling their positions in the write-ahead log (WAL).
//
// A standby that takes too long is marked as late, and nobody waits for it until it has caught up. One that has been
// disconnected for that long is absent, and is not waited for either.
//
// A WAL archiver also streams the log, but can never be promoted. It usually reports its position only at the end of
// each segment of the log, so waiting for it would stall commits. A database role with few rights cannot always tell it
// from a standby.

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

const (
	// MaxStandbyWait is how long a commit waits for a standby that lags or has lost its connection.
	MaxStandbyWait = 10 * time.Second

	// These say how long the result of a poll is reused if there is no standby to wait for, and if the database has
	// refused the query. The second is long because each refusal leaves an error in the database's log.
	idlePollInterval    = time.Second
	refusedPollInterval = time.Minute

	// maxStandbyPoll is the longest pause between two polls of a waiting commit.
	maxStandbyPoll = 50 * time.Millisecond
)

// Standbys waits until commits have reached the servers that a failover may promote.
type Standbys struct {
	db sqldb.Replicated // nil if this kind of database has no standbys

	polling chan struct{} // a lock: one poll at a time, so that an old answer cannot replace a newer one

	mu       sync.Mutex
	latest   sqldb.Replication
	polledAt time.Time          // when the poll for latest began
	known    map[string]standby // connected now or lately, by name; empty if the database itself waits for a standby

	// A late standby has caught up when it reaches catchUpTo, the primary's position at the earlier poll of catchUpAt.
	// The newest position would not do: while the primary keeps writing, even a healthy standby stays a little behind.
	catchUpTo int64
	catchUpAt time.Time
}

type standby struct {
	position int64
	seenAt   time.Time // when a poll last found it connected
	late     bool      // nobody waits for it until it has caught up

	// confirmed is true once a poll has shown that it is a real standby and no archiver: see
	// [sqldb.Replication].LikeArchivers.
	confirmed bool
}

// seen returns the standby's state after a poll has found it at position. Only a confirmed standby can stop being late.
// An archiver catches up at the end of each segment, and waiting for it again would stall the next commit each time.
func (was standby) seen(position, catchUpTo int64, likeArchiver bool, at time.Time) standby {
	confirmed := was.confirmed || !likeArchiver
	caughtUp := confirmed && position >= catchUpTo
	return standby{position: position, seenAt: at, late: was.late && !caughtUp, confirmed: confirmed}
}

func newStandbys(tables sqldb.DB) *Standbys {
	db, _ := tables.(sqldb.Replicated)
	return &Standbys{db: db, polling: make(chan struct{}, 1), known: map[string]standby{}}
}

// Possible reports whether this kind of database can fail over.
func (s *Standbys) Possible() bool { return s.db != nil }

// Primary identifies the database server that answered the last poll. If it is the same before a write and after
// [Standbys.Await], no failover came between them, so the wait was for that write.
func (s *Standbys) Primary() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest.Primary
}

// Covered reports whether there are standbys, and [Standbys.Await] waits for all of them: none is late or absent, and
// this role may read the position of each.
func (s *Standbys) Covered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.coveredLocked()
}

func (s *Standbys) coveredLocked() bool {
	if len(s.known) == 0 || s.latest.Hidden != 0 { // Hidden counts those whose position this role may not read
		return false
	}
	return len(s.lateLocked()) == 0 && len(s.absentLocked()) == 0
}

// Coverage says which of this server's commits would outlast a failover, as of the last poll.
func (s *Standbys) Coverage() Coverage {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.latest.Synchronous:
		return CoversAll
	case s.coveredLocked():
		return CoversFailures // only the commits that store failed messages, since Await follows those
	}
	return CoversNothing
}

// Timeline returns PostgreSQL's timeline at the last poll, or 0 if it is not known. It grows with each promotion.
func (s *Standbys) Timeline() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest.Timeline
}

// absentLocked returns the standbys that the primary expects but that have no connection, except those that are still
// waited for because they have only just lost it.
func (s *Standbys) absentLocked() []string {
	return slices.DeleteFunc(slices.Clone(s.latest.Disconnected), func(name string) bool {
		_, known := s.known[name]
		return known
	})
}

func (s *Standbys) lateLocked() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.known)), func(name string) bool { return !s.known[name].late })
}

// Refresh polls the database, unless the last result is fresh enough. Callers that wait together share one poll.
func (s *Standbys) Refresh(ctx context.Context) error {
	if s.db == nil {
		return nil
	}
	asked := time.Now()
	select {
	case s.polling <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-s.polling }()
	if s.isFreshFor(asked) {
		return nil
	}
	began := time.Now()
	r, err := s.db.Replication(ctx)
	if err == nil {
		s.record(r, began)
	}
	return err
}

// isFreshFor reports whether the last poll will do for a caller that asked at the given time.
func (s *Standbys) isFreshFor(asked time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch age := asked.Sub(s.polledAt); {
	case s.latest.Refusal != nil:
		return age < refusedPollInterval
	case len(s.known) == 0:
		return age < idlePollInterval
	default:
		return age < 0 // the poll began after the caller asked, so it covers the caller's commits
	}
}

// record stores the result of a poll that began at the given time. It first forgets the standbys that need no waiting
// for: all of them if the database waits itself or the primary has changed, and those that are long gone. Then it
// updates the connected ones.
func (s *Standbys) record(r sqldb.Replication, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.known, func(name string, was standby) bool {
		_, connected := r.Standbys[name]
		// A standby that has just lost its connection stays: that is how a failover often begins.
		longGone := !connected && at.Sub(was.seenAt) > MaxStandbyWait
		primaryChanged := r.Primary != s.latest.Primary
		return r.Synchronous || primaryChanged || longGone
	})
	for name, position := range r.Standbys {
		if !r.Synchronous {
			likeArchiver := slices.Contains(r.LikeArchivers, name)
			s.known[name] = s.known[name].seen(position, s.catchUpTo, likeArchiver, at)
		}
	}
	// Move the target of late standbys only now and then, so that they can reach it. The interval is below
	// MaxStandbyWait, so that one that has reached it is unlikely to be late again at the next wait.
	if at.Sub(s.catchUpAt) >= MaxStandbyWait/2 {
		s.catchUpTo = r.Position
		s.catchUpAt = at
	}
	s.latest = r
	s.polledAt = at
}

// Await returns when each standby has all commits so far, or after [MaxStandbyWait]. After an error, call it again.
func (s *Standbys) Await(ctx context.Context) error {
	began := time.Now()
	target := int64(math.MaxInt64)
	for {
		if err := s.Refresh(ctx); err != nil {
			return err
		}
		waited := time.Since(began)
		// The primary's position at the first poll includes the caller's commits, and later writes do not matter. But after
		// a failover the new primary may have less, and then its standbys need not reach more.
		target = min(target, s.position())
		giveUp := waited >= MaxStandbyWait
		done := s.reached(target, giveUp)
		if done {
			return nil
		}
		pause := min(time.Millisecond+waited/8, maxStandbyPoll) // short at first, since most waits are
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

func (s *Standbys) position() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest.Position
}

// reached reports whether every standby that is not late has reached target. With giveUp, it marks the others as late,
// and so returns true.
func (s *Standbys) reached(target int64, giveUp bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, one := range s.known {
		if one.late || one.position >= target {
			continue
		}
		if !giveUp {
			return false
		}
		one.late = true
		s.known[name] = one
	}
	return true
}

// Describe says what the last poll means for a failover. warn is true if there is something to put right.
func (s *Standbys) Describe() (text string, warn bool) {
	const risk = "a failover to a standby that lags loses the last failures"
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.latest
	var faults []string
	if r.Hidden > 0 {
		faults = append(faults, fmt.Sprintf("serve cannot see how far PostgreSQL's standbys are (GRANT pg_read_all_stats TO %s, or give each standby a replication slot)", r.Role))
	}
	for _, name := range s.absentLocked() {
		faults = append(faults, fmt.Sprintf("no standby is connected to the replication slot %s (connect it, or drop the slot)", name))
	}
	for _, name := range r.LikeArchivers {
		if !s.known[name].confirmed { // no earlier poll has settled the question either
			faults = append(faults, fmt.Sprintf("serve cannot tell whether %s is a standby or a WAL archiver (GRANT pg_read_all_stats TO %s, or give an archiver the application_name pg_receivewal)", name, r.Role))
		}
	}
	for _, name := range s.lateLocked() {
		faults = append(faults, fmt.Sprintf("serve does not wait for %s, which is more than %v behind", name, MaxStandbyWait))
	}
	switch {
	case r.Refusal != nil:
		return fmt.Sprintf("serve cannot see PostgreSQL's standbys, so %s: %v", risk, r.Refusal), true
	case r.Synchronous:
		return "PostgreSQL has each commit wait for a synchronous standby", false
	case len(faults) > 0:
		return strings.Join(faults, "; ") + ": " + risk, true
	case len(s.known) == 0:
		return "serve sees no standby of PostgreSQL: if there is one, " + risk, false
	}
	return "serve acknowledges a failure once it has reached these standbys: " + strings.Join(slices.Sorted(maps.Keys(s.known)), ", "), false
}
