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
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

var errOnlyReports = httpErrorf(http.StatusForbidden, "this token can only send the reports of consumers")

func receiveReport(rc *requestContext) (report.Answer, error) {
	r, err := readReport(rc)
	if err != nil {
		return report.Answer{}, err
	}
	directory, err := reportDirectory(rc, reportBatchTime)
	if err != nil {
		return report.Answer{}, err
	}
	in, err := sourceOfReport(rc, &r, directory)
	if err != nil {
		return report.Answer{}, err
	}
	if r.CheckOnly {
		return directory.Queues[in].Answer(false, directory.At), nil
	}
	if err := rc.reports.add(queuestate.Replica{Source: in, Consumer: r.Consumer}); err != nil {
		return report.Answer{}, err
	}
	if r.Applied > directory.Queues[in].Version { // another serve has told it something newer
		directory, err = reportDirectory(rc, report.MinInterval/2)
	}
	return directory.Queues[in].Answer(r.Active, directory.At), err
}

// reportDirectory keeps its errors out of the log, which would get one for each consumer.
func reportDirectory(rc *requestContext, maxAge time.Duration) (queuestate.Directory, error) {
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

// sourceOfReport finds the broker. It never guesses, or a pause could stop the wrong service.
func sourceOfReport(rc *requestContext, r *report.Report, directory queuestate.Directory) (incident.Source, error) {
	possible, certain := onItsBroker(r, watchedAs(rc, r.Queue, directory), directory)
	if !certain { // a queue that reports is watched from then on
		var anywhere []incident.Source
		for _, b := range rc.Brokers {
			anywhere = append(anywhere, incident.Source{Broker: b.Name, Queue: r.Queue})
		}
		if unwatched, sure := onItsBroker(r, anywhere, directory); sure || len(possible) == 0 {
			possible = unwatched
		}
	}
	possible = slices.DeleteFunc(possible, func(in incident.Source) bool { return !rc.scopedStore.HasSource(failures.Source(in)) })
	switch len(possible) {
	case 0:
		return incident.Source{}, httpErrorf(http.StatusNotFound, "it does not watch this broker, or the token does not cover the queue: check the file of serve")
	case 1:
		return possible[0], nil
	}
	return incident.Source{}, httpErrorf(http.StatusConflict, "several brokers have a queue of this name: add ?broker=NAME to serve's URL")
}

// onItsBroker returns the sources that a report may be about.
func onItsBroker(r *report.Report, all []incident.Source, directory queuestate.Directory) (possible []incident.Source, certain bool) {
	var same []incident.Source
	for _, in := range all {
		switch match := queues.BrokerID(r.BrokerID).Match(directory.BrokerIDs[in.Broker]); {
		case r.Broker == in.Broker, r.Broker == "" && match == queues.SameBroker:
			same = append(same, in)
		case r.Broker == "" && match != queues.OtherBroker:
			possible = append(possible, in)
		}
	}
	if len(same) > 0 {
		return same, true
	}
	return possible, false
}

// watchedAs returns the watched queues with a name. A serve that has just started may not have stored them yet.
func watchedAs(rc *requestContext, name string, directory queuestate.Directory) (all []incident.Source) {
	for in := range directory.Queues {
		if in.Queue == name {
			all = append(all, in)
		}
	}
	stored := len(all) > 0
	for _, b := range rc.Brokers {
		in := incident.Source{Broker: b.Name, Queue: name}
		if !slices.Contains(all, in) && (slices.Contains(b.Queues, name) || !stored && slices.Contains(b.sources(), name)) {
			all = append(all, in)
		}
	}
	return all
}
