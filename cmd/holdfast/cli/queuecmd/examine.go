package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

const (
	// answerWithin is the deadline of the counts and the doctor together. The help promises an answer within 15
	// seconds, and the process needs some of that to start and end.
	answerWithin = 14 * time.Second

	// listWithin ends the wait for RabbitMQ's list of queues, and leaves time to ask the broker itself.
	listWithin = 12 * time.Second

	noAnswerInTime = "the broker did not answer in time; holdfast doctor waits longer"
)

// examination runs the doctor, Holdfast's checks of a broker, for the queues whose counts the command has printed. It
// says why a queue does not move, or what it could not check before the deadline.
type examination struct {
	*cmdutil.Runtime
	driver   app.Broker
	queues   []string
	deadline time.Time

	restraints map[string]incident.Restraint // by queue

	lacksAPI bool // the counts have already asked RabbitMQ's management API in vain
}

func newExamination(r *cmdutil.Runtime) *examination {
	return &examination{Runtime: r, deadline: time.Now().Add(answerWithin), restraints: map[string]incident.Restraint{}}
}

// print runs the checks, and prints a report for each queue. A check that cannot be made is a line in the report, so
// print fails only if the user interrupts it, or the output fails.
func (e *examination) print(ctx context.Context) error {
	reports := e.run(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	for i, queue := range e.queues {
		if len(e.queues) > 1 {
			if _, err := fmt.Fprintf(e.Stdout, "\n%s\n", e.Heading(render.Printable(queue))); err != nil {
				return err
			}
		}
		if err := printReport(e.Runtime, queue, reports[i], e.restraints[queue]); err != nil {
			return err
		}
	}
	return nil
}

// run returns a report for each queue.
func (e *examination) run(ctx context.Context) []findings.QueueReport {
	ctx, cancel := context.WithDeadline(ctx, e.deadline)
	defer cancel()
	switch {
	case resolve.MayBeTopic(e.driver, e.queues[0]): // If the topic had consumer groups, they would have replaced its name.
		return e.forEachQueue(func(topic string) findings.QueueReport { return e.reportOnTopicWithoutGroup(ctx, topic) })
	case e.lacksAPI:
		return e.reportsWithoutAPI(ctx)
	}
	facts, vhost, err := e.gather(ctx)
	if err != nil && hasEnded(ctx) {
		err = errors.New(noAnswerInTime)
	}
	if err != nil {
		return e.forEachQueue(func(string) findings.QueueReport { return uncheckedBecause(err) })
	}
	brokerReport := doctor.Examine(facts)
	wasCutShort := hasEnded(ctx)
	return e.forEachQueue(func(queue string) findings.QueueReport {
		report := findings.ForQueue(facts, brokerReport, vhost, queue)
		if wasCutShort {
			report.Checked = nil // A broker that has stopped answering gets no all-clear.
			report.NotChecked = append(report.NotChecked, "the rest: "+noAnswerInTime)
		}
		return report
	})
}

func (e *examination) forEachQueue(reportOn func(queue string) findings.QueueReport) (all []findings.QueueReport) {
	for _, queue := range e.queues {
		all = append(all, reportOn(queue))
	}
	return all
}

func uncheckedBecause(err error) findings.QueueReport {
	return findings.Unchecked(render.FirstLine(err.Error()))
}

// reportOnTopicWithoutGroup reports on a topic without a consumer group. The doctor would take that for a dead-letter
// queue.
func (e *examination) reportOnTopicWithoutGroup(ctx context.Context, topic string) findings.QueueReport {
	if _, err := resolve.Groups(ctx, e.driver, topic); err != nil {
		return uncheckedBecause(err)
	}
	if e.BrokerTraits().ImplicitGroups {
		return findings.QueueReport{Activity: []string{
			"this user sees no consumer group that reads this topic, or has offsets in it",
			"A service may still read it without a group, or with one that this user may not describe. Otherwise it has not started, or subscribes to another name.",
		}}
	}
	settings, _ := e.named().ReadSettings(ctx, topic) // The counts have just read the stream.
	report := findings.QueueReport{}
	if watch := e.named().Watch(ctx)[topic]; len(watch.Samples) > 0 && watch.Last().HasWork() {
		report = findings.ForWatch(topic, watch)
		report.Lagging = append(report.Lagging, settings.Causes...)
	}
	report.Activity, report.Lagging = []string{"this user sees no consumer of this stream"}, append(report.Lagging, settings.Warnings...)
	return report
}

// reportsWithoutAPI reports on RabbitMQ queues without the management API. It watches the two numbers that any client
// gets.
func (e *examination) reportsWithoutAPI(ctx context.Context) []findings.QueueReport {
	watches := e.named().Watch(ctx)
	return e.forEachQueue(func(queue string) findings.QueueReport {
		report := findings.ForWatch(queue, watches[queue])
		gap := findings.Unchecked("that needs RabbitMQ's management API in HOLDFAST_MANAGEMENT, and a user with the tag monitoring")
		report.NotChecked = append(gap.NotChecked, report.NotChecked...)
		return report
	})
}

// gather collects the doctor's facts.
func (e *examination) gather(ctx context.Context) (facts *doctor.Facts, vhost string, err error) {
	named := e.named()
	if named.Config, err = e.BrokerConfig(false); err != nil {
		return nil, "", err
	}
	facts, err = named.Gather(ctx)
	return facts, app.VHostOf(named.Config.URL), err
}

func (e *examination) named() app.NamedQueues {
	return app.NamedQueues{Driver: e.driver, Names: e.queues, OnWait: func() { e.Notef("watching it for up to %v…", flow.WatchTime) }}
}
