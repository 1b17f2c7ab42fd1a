package queuecmd

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// printStoredReport prints the doctor's report about a queue that holdfast serve watches. The queue's state is already
// printed, so the command does not fail if it cannot get the report.
func printStoredReport(ctx context.Context, store *storesession.Session, queue incident.Source, exam *examination) error {
	if !store.Snapshot.Served && !store.Remote() { // No serve is running, and the command has the database itself.
		return printReportWithoutServe(ctx, store, queue, exam)
	}
	ctx, cancel := context.WithDeadline(ctx, exam.deadline)
	defer cancel()
	report, err := store.Sources.Report(ctx, queue)
	if err != nil {
		report = uncheckedBecause(err)
	}
	return printReport(store.Runtime, queue.Queue, report, exam.restraints[queue.Queue])
}

// printReportWithoutServe runs the doctor against the broker while no serve runs, because the stored findings are as
// old as serve's last run.
func printReportWithoutServe(ctx context.Context, store *storesession.Session, queue incident.Source, exam *examination) error {
	if !store.HasBroker() || isOtherBroker(store, queue.Broker) {
		return printReport(store.Runtime, queue.Queue, uncheckedBecause(errors.New("no serve is running, and HOLDFAST_BROKER does not name this queue's broker")), incident.Restraint{})
	}
	store.Notef("no serve is running, so the rest comes from the broker in HOLDFAST_BROKER")
	var printErr error
	inTime, cancel := context.WithDeadline(ctx, exam.deadline)
	defer cancel()
	err := store.WithBroker(inTime, false, func(driver app.Broker) error {
		exam.driver = driver
		exam.queues = []string{queue.Queue}
		printErr = exam.print(ctx)
		return nil
	})
	if err != nil && ctx.Err() == nil && hasEnded(inTime) {
		err = errors.New(noAnswerInTime)
	}
	if err != nil {
		return printReport(store.Runtime, queue.Queue, uncheckedBecause(err), incident.Restraint{})
	}
	return printErr
}
