package console

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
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
