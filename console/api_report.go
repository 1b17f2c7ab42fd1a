package console

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// A running consumer can report to holdfast serve every few seconds: how it is doing, and what it has processed. The
// answer has its queue's controls, such as a pause or a rate limit. They come from the directory, a cached summary of
// all watched queues. This file reads a report and finds the queue that it is about. [reportReceiver] batches the work
// on the database.

var errOnlyReports = httpErrorf(http.StatusForbidden, "this token can only send the reports of consumers")

// receiveReport keeps a consumer's report, and answers with the controls of its queue.
func receiveReport(rc *requestContext) (report.Answer, error) {
	r, err := readReport(rc)
	if err != nil {
		return report.Answer{}, err
	}
	directory, err := directoryForReport(rc, reportBatchTime)
	if err != nil {
		return report.Answer{}, err
	}
	if rc.user == nil {
		return answerOnlyPause(rc, &r, directory)
	}
	source, err := sourceOfReport(rc, &r, directory)
	if err != nil {
		return report.Answer{}, err
	}
	if r.CheckOnly { // the sender wants an answer, but does not count as a consumer
		const active = false
		return directory.Queues[source].Answer(active, directory.At), nil
	}
	if err := rc.reports.add(queuestate.Replica{Source: source, Consumer: r.Consumer}); err != nil {
		return report.Answer{}, err
	}
	// The consumer has already applied a newer version of the controls, from another serve. So the cached directory is
	// outdated, and is read again unless that has only just happened.
	if r.Applied > directory.Queues[source].Version {
		directory, err = directoryForReport(rc, report.MinInterval/2)
	}
	return directory.Queues[source].Answer(r.Active, directory.At), err
}

// answerOnlyPause answers the consumer of a local user whom the console does not admit. It must obey a pause. But nothing
// of its report is kept, because a false one could hide or raise an alarm, or take a share of a rate limit.
//
// Only the broker is looked up, so a queue that is not paused gets the same answer as one that does not exist.
func answerOnlyPause(rc *requestContext, r *report.Report, directory queuestate.Directory) (report.Answer, error) {
	onEveryBroker := map[incident.Source]bool{}
	for _, b := range rc.Brokers {
		onEveryBroker[incident.Source{Broker: b.Name, Queue: r.Queue}] = true
	}
	for watched := range directory.Queues { // another serve on this store may have further brokers
		onEveryBroker[incident.Source{Broker: watched.Broker, Queue: r.Queue}] = true
	}
	possible, _ := matchBroker(r, slices.Collect(maps.Keys(onEveryBroker)), directory)
	switch len(possible) {
	case 0:
		return report.Answer{}, httpErrorf(http.StatusNotFound, "it does not watch this broker: check the file of serve")
	case 1:
		return report.Answer{PauseOnly: true, Paused: directory.Queues[possible[0]].Paused(), IntervalSeconds: int64(report.Interval.Seconds())}, nil
	}
	return report.Answer{}, httpErrorf(http.StatusConflict, "it watches several brokers: add ?broker=NAME to serve's URL")
}

// directoryForReport returns the watched queues with their controls, at most maxAge old. Its error has no cause, so it
// is not logged: while the database is down, the log would get a line for each report.
func directoryForReport(rc *requestContext, maxAge time.Duration) (queuestate.Directory, error) {
	directory, err := rc.reports.currentDirectory(rc.ctx, maxAge)
	if err != nil {
		return directory, httpErrorf(http.StatusServiceUnavailable, "%v", httpErrorOf(err))
	}
	return directory, nil
}

func readReport(rc *requestContext) (r report.Report, err error) {
	body, err := io.ReadAll(http.MaxBytesReader(rc.w, rc.r.Body, report.MaxBytes))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return r, httpErrorf(http.StatusRequestEntityTooLarge, "a report has at most %d bytes", report.MaxBytes)
	}
	if err != nil || json.Unmarshal(body, &r) != nil {
		return r, httpErrorf(http.StatusBadRequest, "send a report as a JSON object")
	}
	if err := r.Check(); err != nil {
		return r, httpErrorf(http.StatusBadRequest, "%v", err)
	}
	return r, nil
}

// sourceOfReport finds the broker and the queue that a report is about. Several brokers may have a queue of that name.
// It then returns an error rather than guess, because a pause could stop the wrong service.
func sourceOfReport(rc *requestContext, r *report.Report, directory queuestate.Directory) (incident.Source, error) {
	possible, certain := matchBroker(r, watchedQueuesNamed(rc, r.Queue, directory), directory)
	// The queue may be new. Serve watches a queue once its consumer reports, so try its name on every broker.
	if !certain {
		var onEveryBroker []incident.Source
		for _, b := range rc.Brokers {
			onEveryBroker = append(onEveryBroker, incident.Source{Broker: b.Name, Queue: r.Queue})
		}
		unwatched, isUnwatchedCertain := matchBroker(r, onEveryBroker, directory)
		if isUnwatchedCertain || len(possible) == 0 {
			possible = unwatched
		}
	}
	possible = slices.DeleteFunc(possible, func(source incident.Source) bool { return !rc.scopedStore.HasSource(failures.Source(source)) })
	switch len(possible) {
	case 0:
		return incident.Source{}, httpErrorf(http.StatusNotFound, "it does not watch this broker, or the token does not cover the queue: check the file of serve")
	case 1:
		return possible[0], nil
	}
	return incident.Source{}, httpErrorf(http.StatusConflict, "several brokers have a queue of this name: add ?broker=NAME to serve's URL")
}

// matchBroker returns the candidates that a report may be about. A report identifies its broker by the name in serve's
// configuration, or else by hashes of its address. If that matches some candidates, the result is certain. If the
// hashes match none, the result has the candidates that they do not rule out.
func matchBroker(r *report.Report, candidates []incident.Source, directory queuestate.Directory) (notRuledOut []incident.Source, certain bool) {
	var matching []incident.Source
	for _, source := range candidates {
		match := queues.BrokerID(r.BrokerID).Match(directory.BrokerIDs[source.Broker])
		switch {
		case r.Broker == source.Broker, r.Broker == "" && match == queues.SameBroker:
			matching = append(matching, source)
		case r.Broker == "" && match != queues.OtherBroker:
			notRuledOut = append(notRuledOut, source)
		}
	}
	if len(matching) > 0 {
		return matching, true
	}
	return notRuledOut, false
}

// watchedQueuesNamed returns the watched queues with this name, on all brokers. A serve that has just started may not
// have stored them in the directory yet, so the configured queues count too. If the directory has no queue of that
// name, so do the queues that a poll of the brokers has found.
func watchedQueuesNamed(rc *requestContext, name string, directory queuestate.Directory) (all []incident.Source) {
	for source := range directory.Queues {
		if source.Queue == name {
			all = append(all, source)
		}
	}
	isInDirectory := len(all) > 0
	for _, b := range rc.Brokers {
		source := incident.Source{Broker: b.Name, Queue: name}
		if slices.Contains(all, source) {
			continue
		}
		isConfigured := slices.Contains(b.Queues, name)
		if isConfigured || (!isInDirectory && slices.Contains(b.sources(), name)) {
			all = append(all, source)
		}
	}
	return all
}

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
