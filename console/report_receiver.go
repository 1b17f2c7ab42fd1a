package console

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	// reportBatchTime is how often reports are written and the queues' controls are read, however many consumers there
	// are.
	reportBatchTime = 2 * time.Second

	reportStoreTimeout = 4 * time.Second

	// These bound the consumers whose reports are kept in memory.
	maxReplicas        = 10_000
	maxReplicasOfQueue = 2_000
)

// reportReceiver takes the status reports of replicas, which are the running consumers. There may be thousands, so it
// writes their reports to the database in batches. The answer to a report has its queue's controls, such as a pause.
// Those come from the store's directory of queues, which the receiver caches. A reportReceiver is safe for concurrent
// use.
type reportReceiver struct {
	store  queuestate.Store
	logger *slog.Logger

	directoryMu  sync.Mutex           // guards the next three fields
	directory    queuestate.Directory // never changed, only replaced
	directoryErr error
	readAt       time.Time

	mu            sync.Mutex                                        // guards the rest
	latestReports map[incident.Source]map[string]queuestate.Replica // by queue and instance, until a replica falls silent
	count         int                                               // of the replicas in latestReports
	savedAt       time.Time                                         // when the last batch was taken

	// changed is true if a replica has reported a change since savedAt, so that open pages should refresh.
	changed bool
	saveDue bool // a timer will call save
}

func newReportReceiver(store queuestate.Store, logger *slog.Logger) *reportReceiver {
	return &reportReceiver{store: store, logger: logger, latestReports: map[incident.Source]map[string]queuestate.Replica{}}
}

// currentDirectory returns the cached directory, or the cached error. It reads again if that is older than maxAge.
func (r *reportReceiver) currentDirectory(ctx context.Context, maxAge time.Duration) (queuestate.Directory, error) {
	r.directoryMu.Lock()
	defer r.directoryMu.Unlock()
	if time.Since(r.readAt) >= maxAge {
		ctx, cancel := context.WithTimeout(ctx, reportStoreTimeout)
		defer cancel()
		r.directory, r.directoryErr = r.store.Directory(ctx)
		r.readAt = time.Now()
	}
	return r.directory, r.directoryErr
}

// add keeps a report for the next batch. It refuses a report that comes too soon, or that would exceed the limits on
// replicas.
func (r *reportReceiver) add(incoming queuestate.Replica) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.saveDue {
		r.saveDue = true
		time.AfterFunc(reportBatchTime-time.Since(r.savedAt), r.save)
	}
	incoming.At = time.Now()
	last, known := r.latestReports[incoming.Source][incoming.Instance]
	isTooSoon := known && incoming.At.Sub(last.At) < report.MinInterval/2
	announcesStop := incoming.Stopped && !last.Stopped
	if isTooSoon && !announcesStop {
		return httpErrorf(http.StatusTooManyRequests, "a consumer may report once a second")
	}
	if !known {
		if r.count >= maxReplicas || len(r.latestReports[incoming.Source]) >= maxReplicasOfQueue {
			return httpErrorf(http.StatusTooManyRequests, "a serve takes reports from %d consumers, and from %d of one queue", maxReplicas, maxReplicasOfQueue)
		}
		r.count++
	}
	if r.latestReports[incoming.Source] == nil {
		r.latestReports[incoming.Source] = map[string]queuestate.Replica{}
	}
	r.latestReports[incoming.Source][incoming.Instance] = incoming
	r.changed = r.changed || incoming.Differs(&last.Consumer) // last is zero for a new replica
	return nil
}

// save writes a batch. It does not retry after an error, because the consumers' next reports replace the lost ones.
func (r *reportReceiver) save() {
	batch, changed := r.takeBatch()
	ctx, cancel := context.WithTimeout(context.Background(), reportStoreTimeout)
	defer cancel()
	if err := r.store.SaveReplicas(ctx, batch, changed); err != nil {
		r.logger.Warn("holdfast: the reports of consumers were not stored", "error", err)
	}
}

// takeBatch returns the reports that have come since the last batch. It forgets the replicas that have been silent for
// a minute, and the queues that then have none.
func (r *reportReceiver) takeBatch() (batch []queuestate.Replica, changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for source, replicas := range r.latestReports {
		for instance, replica := range replicas {
			if !replica.At.Before(r.savedAt) {
				batch = append(batch, replica)
			}
			if time.Since(replica.At) > time.Minute {
				delete(replicas, instance)
				r.count--
			}
		}
		if len(replicas) == 0 {
			delete(r.latestReports, source)
		}
	}
	changed = r.changed
	r.changed = false
	r.saveDue = false
	r.savedAt = time.Now()
	return batch, changed
}
