package failuredb

// A failover or a restored backup can take the database back in time. A server (a process of holdfast serve) may have
// acted on the lost commits already, for example by acknowledging messages at the broker, so it must notice the loss.
//
// For that it remembers the highest values that it has seen of some counters that only grow. Each write transaction
// loads the counters first, into Tx.Counters. If one is lower than remembered, commits have vanished.
//
// Each write holds one of three locks, such as LockStates. In SQL, {name} stands for a table, and {now} for the time.

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"sync"
	"time"
)

// The shared counters that only grow.
const (
	CounterArrived = "arrived" // the number of the last message; changed under LockArrivals
	CounterAudit   = "audit"   // the number of the last event in the audit log
)

// After a loss, another server may raise the shared counters again before this one reads them. So each server also has
// rows of its own in server_commits, with the time of its last recorded write (see RecordWrite). There is one for each
// lock, since writes under different locks run at the same time. A transaction loads them as counters whose names are
// ownPrefix and the lock, such as "own states".
const (
	ownPrefix = "own "

	// ownCommitsSQL has the columns of the query for the shared counters: name, value and the database's time.
	ownCommitsSQL = `SELECT '` + ownPrefix + `' || lock_name, at, {now} FROM {server_commits} WHERE server = $1`

	// serverRetention is how long the rows of a server stay after its last recorded write.
	serverRetention = 30 * 24 * time.Hour
)

// Progress is the values of some counters, and the time of the transaction that saw them.
type Progress struct {
	at       time.Time
	counters map[string]int64
}

// Loss says that commits have vanished.
type Loss struct {
	// The loss lies between these times. Since is this server's last recorded write under [LockStates] that has
	// survived, or zero if there is none. Until is when the server last saw a counter grow.
	Since, Until time.Time
}

var errLoss = errors.New("commits have vanished")

// journal remembers the commits that must not vanish, and checks before each write that the store still has them.
type journal struct {
	server string // a random id for this server's rows in server_commits

	mu     sync.Mutex
	onLoss func(*Tx, Loss) // nil unless a server runs in this process
	seen   Progress        // the highest values so far; its map is shared, so it is replaced, never changed
	loss   *Loss           // detected, but onLoss has not committed yet
}

func newJournal() *journal { return &journal{server: rand.Text()} }

// WatchCommits has each later write look for vanished commits first. If there are some, onLoss runs under [LockStates],
// and nothing else is written until it has committed. It may be called more than once for a loss.
func (d DB) WatchCommits(onLoss func(*Tx, Loss)) {
	d.journal.mu.Lock()
	defer d.journal.mu.Unlock()
	d.journal.onLoss = onLoss
}

// ExpectProgress remembers the counters of p: if a later write finds a lower one, that is a loss. Call it after p's
// transaction has committed.
func (d DB) ExpectProgress(p Progress) {
	j := d.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	counters := map[string]int64{}
	maps.Copy(counters, j.seen.counters)
	for name, n := range p.counters {
		if grew := n > counters[name]; grew && p.at.After(j.seen.at) { // seen.at becomes Loss.Until
			j.seen.at = p.at
		}
		counters[name] = max(counters[name], n)
	}
	j.seen.counters = counters
}

// RequireDurable marks a write that has effects outside the database. checkedWrite then calls RecordWrite for it, so if
// it vanishes, the server will detect a loss.
func (t *Tx) RequireDurable() { t.requiresDurability = true }

// Progress returns the values of these counters.
func (t *Tx) Progress(counters ...string) Progress {
	p := Progress{t.Now, map[string]int64{}}
	for _, name := range counters {
		p.counters[name] = t.Counters[name]
	}
	return p
}

// RecordWrite stores the time of this write in the server's own row. It returns [Tx.Progress] of that row and the given
// counters.
func (t *Tx) RecordWrite(counters ...string) Progress {
	own := ownPrefix + t.lock
	if t.server != "" { // this process watches commits
		t.Counters[own] = max(t.Now.UnixMicro(), t.Counters[own]+1) // it must grow even if the clock goes back
		t.Upsert(Row{Table: "server_commits", Key: "server lock_name", Replace: "at"}, t.server, t.lock, t.Counters[own])
	}
	return t.Progress(append(counters, own)...)
}

// ForgetOldServers removes the rows of servers that have long ended.
func (t *Tx) ForgetOldServers() {
	t.Exec(`DELETE FROM {server_commits} WHERE server NOT IN (SELECT server FROM {server_commits} WHERE at > $1)`, t.Now.Add(-serverRetention).UnixMicro())
}

// newTx prepares a write, and returns the progress that the write must find. Call it before the transaction begins:
// progress that is seen later may come from a commit that the transaction cannot see. If nobody watches commits, there
// is nothing to find.
func (j *journal) newTx(lock string) (t *Tx, seen Progress) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.onLoss == nil {
		return &Tx{}, Progress{}
	}
	return &Tx{server: j.server, lock: lock}, j.seen
}

// checkedWrite makes one attempt at a write. doing describes it, for errors. It returns errLoss without calling fn if
// commits have vanished, and its caller then runs recordLoss and tries again. After a commit, it remembers the new
// progress.
func (d DB) checkedWrite(ctx context.Context, doing, lock string, fn func(*Tx) error) error {
	t, seen := d.journal.newTx(lock)
	var made Progress
	err := d.Tables.Write(ctx, doing, lock, t.withCounters(func(t *Tx) error {
		lost := d.journal.detectLoss(t, seen)
		if lost {
			return errLoss
		}
		err := fn(t)
		made = t.Progress(CounterAudit) // the audit log must never shrink, whichever write has added to it
		if t.requiresDurability {
			made = t.RecordWrite(CounterAudit)
		}
		return err
	}))
	d.journal.noteResult(t, seen, err)
	if err == nil && t.server != "" { // server is empty unless this process watches commits
		d.ExpectProgress(made)
	}
	return t.classify(err) // ErrNoStore if the tables are missing
}

// detectLoss sets t.behind if a counter of t is lower than in seen. It reports whether that is so, or an earlier loss
// is still to be recorded.
func (j *journal) detectLoss(t *Tx, seen Progress) bool {
	for name, n := range seen.counters {
		if t.Counters[name] < n {
			t.behind = true
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return t.behind || j.loss != nil
}

// noteResult updates the journal after a write has ended. A loss is noted only now, and not by detectLoss. A failed
// query of the counters makes them look too low as well, and only err tells the two apart: it is then the query's
// error, not errLoss.
func (j *journal) noteResult(t *Tx, seen Progress, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if errors.Is(err, errLoss) && t.behind && j.loss == nil { // without behind, errLoss was about an earlier loss
		j.loss = &Loss{Since: TimeOf(t.Counters[ownPrefix+LockStates]), Until: seen.at}
	}
}

// recordLoss runs onLoss in a transaction of its own. Once that has committed, the store's present state is the new
// baseline.
func (d DB) recordLoss(ctx context.Context) error {
	j := d.journal
	j.mu.Lock()
	loss, onLoss := j.loss, j.onLoss
	j.mu.Unlock()
	if loss == nil { // another write has recorded it
		return nil
	}
	t := &Tx{} // without newTx, since this write must not look for the loss again
	err := d.Tables.Write(ctx, "recording lost commits", LockStates, t.withCounters(func(t *Tx) error {
		onLoss(t, *loss)
		return nil
	}))
	j.mu.Lock()
	defer j.mu.Unlock()
	if err == nil && j.loss == loss { // unless another write has recorded it meanwhile
		j.loss = nil
		j.seen = t.Progress(CounterAudit) // the other counters return with the next writes that report them
	}
	return t.classify(err)
}
