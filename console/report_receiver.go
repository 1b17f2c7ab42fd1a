package console

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	// reportBatchTime is how often reports are written and controls are read, however many consumers there are.
	reportBatchTime = 2 * time.Second

	reportStoreTimeout = 4 * time.Second

	maxReplicas        = 10_000
	maxReplicasOfQueue = 2_000
)

// reportReceiver stands between the consumers and the database. It is safe for concurrent use.
type reportReceiver struct {
	store  queuestate.Store
	logger *slog.Logger

	directoryMu  sync.Mutex
	directory    queuestate.Directory // never changed, only replaced
	directoryErr error
	readAt       time.Time

	mu      sync.Mutex
	heard   map[incident.Source]map[string]queuestate.Replica // by instance, until they fall silent
	count   int                                               // of heard
	savedAt time.Time
	changed bool // since then
	saveDue bool
}

func newReportReceiver(store queuestate.Store, logger *slog.Logger) *reportReceiver {
	return &reportReceiver{store: store, logger: logger, heard: map[incident.Source]map[string]queuestate.Replica{}}
}

// currentDirectory reads it again if it is older than maxAge.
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

// add keeps a report for the next batch.
func (r *reportReceiver) add(next queuestate.Replica) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.saveDue {
		r.saveDue = true
		time.AfterFunc(reportBatchTime-time.Since(r.savedAt), r.save)
	}
	next.At = time.Now()
	last, known := r.heard[next.Source][next.Instance]
	switch {
	case known && next.At.Sub(last.At) < report.MinInterval/2 && (!next.Stopped || last.Stopped):
		return httpErrorf(http.StatusTooManyRequests, "a consumer may report once a second")
	case known:
	case r.count >= maxReplicas || len(r.heard[next.Source]) >= maxReplicasOfQueue:
		return httpErrorf(http.StatusTooManyRequests, "a serve takes reports from %d consumers, and from %d of one queue", maxReplicas, maxReplicasOfQueue)
	default:
		r.count++
	}
	if r.heard[next.Source] == nil {
		r.heard[next.Source] = map[string]queuestate.Replica{}
	}
	r.heard[next.Source][next.Instance] = next
	r.changed = r.changed || next.Differs(&last.Consumer)
	return nil
}

// save drops a batch that it cannot write: the next reports replace it.
func (r *reportReceiver) save() {
	batch, changed := r.takeBatch()
	ctx, cancel := context.WithTimeout(context.Background(), reportStoreTimeout)
	defer cancel()
	if err := r.store.SaveReplicas(ctx, batch, changed); err != nil {
		r.logger.Warn("holdfast: the reports of consumers were not stored", "error", err)
	}
}

func (r *reportReceiver) takeBatch() (batch []queuestate.Replica, changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, replicas := range r.heard {
		for instance, replica := range replicas {
			if !replica.At.Before(r.savedAt) {
				batch = append(batch, replica)
			}
			if time.Since(replica.At) > time.Minute {
				delete(replicas, instance)
				r.count--
			}
		}
	}
	changed = r.changed
	r.changed = false
	r.saveDue = false
	r.savedAt = time.Now()
	return batch, changed
}
