package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// showOnBroker prints the counts of one queue. A person also gets the doctor's findings, and all of it within a deadline.
// A script that asks for JSON waits for the counts.
func showOnBroker(ctx context.Context, r *cmdutil.Runtime, args []string) error {
	if r.JSON() {
		return printCounts(ctx, r, args)
	}
	doctor := newExamination(r)
	inTime, cancel := context.WithDeadline(ctx, doctor.deadline)
	defer cancel()
	late := newLateCounts(args[0])
	wasCounted, err := printCountsAndFindings(ctx, inTime, r, args, doctor, late)
	switch {
	case wasCounted || !hasEnded(inTime):
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return late.print(r)
}

func printCounts(ctx context.Context, r *cmdutil.Runtime, args []string) (err error) {
	session, err := openWithoutStore(ctx, r, app.DefaultTimeout)
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	counts, err := countNamed(ctx, session, args)
	if err != nil {
		return err
	}
	return counts.print(r)
}

// printCountsAndFindings prints nothing if inTime ends before the counts are complete. Meanwhile, late gathers what can be
// printed instead.
func printCountsAndFindings(ctx, inTime context.Context, r *cmdutil.Runtime, args []string, doctor *examination, late lateCounts) (wasCounted bool, err error) {
	probing, stopProbe := context.WithCancel(inTime)
	defer stopProbe()
	session, err := openWithoutStore(inTime, r, listWithin)
	if err != nil {
		return false, err
	}
	defer session.Close(inTime, &err)
	go late.probe(probing, session.Driver)
	counts, err := countNamed(inTime, session, args)
	stopProbe()
	if err != nil || hasEnded(inTime) { // A count that was cut short may lack whole queues.
		return false, err
	}
	if err := counts.print(r); err != nil {
		return true, err
	}
	for _, s := range counts.summaries {
		doctor.queues = append(doctor.queues, s.Queue)
		doctor.hasBacklog = doctor.hasBacklog || s.Waiting > 0
	}
	doctor.driver = session.Driver
	doctor.lacksAPI = lacksManagementAPI(inTime, session.Catalog)
	return true, doctor.print(ctx)
}

// namedCounts has the counts of one queue, or of each group of a topic.
type namedCounts struct {
	summaries []queuesession.Summary
	gaps      []queues.Gap
}

func countNamed(ctx context.Context, session *queuesession.Session, args []string) (namedCounts, error) {
	if err := session.Resolve(ctx, queuesession.ForCounting, args); err != nil {
		return namedCounts{}, err
	}
	name := args[0]
	if session.Queues.Named.Listings[0].Source == "" {
		return namedCounts{}, cmdutil.Usagef("%s is a dead-letter queue: holdfast parked %s", name, textfmt.ShellOperands(name))
	}
	listings := slices.Clone(session.Queues.Named.Listings)
	if listings[0].IsFinal() {
		listings[0] = session.Catalog.Of(ctx, listings[0].Source)
	}
	if len(listings) == 1 {
		if err := checkExists(ctx, session.Runtime, session.Catalog, listings[0].Source); err != nil {
			return namedCounts{}, err
		}
	}
	var read queues.Listing
	for _, l := range listings {
		read.Merge(l)
	}
	return namedCounts{summaries: queuesession.Summarizer{Session: session}.Summarize(ctx, listings, nil), gaps: read.Gaps}, nil
}

func (c namedCounts) print(r *cmdutil.Runtime) error {
	for _, s := range c.summaries {
		if err := s.Print(r); err != nil {
			return err
		}
		noteFailedMessages(r, &s)
	}
	noteGaps(r, c.gaps)
	return nil
}

// lacksManagementAPI reports whether RabbitMQ's list of queues has failed. The catalog asks for it only once.
func lacksManagementAPI(ctx context.Context, c *queues.Catalog) bool {
	if c.Topology == nil {
		return false
	}
	_, err := c.Known(ctx)
	return err != nil
}

func noteFailedMessages(r *cmdutil.Runtime, s *queuesession.Summary) {
	if s.Failed > 0 && !r.JSON() {
		r.Notef("to see the failed messages: holdfast parked %s", textfmt.ShellOperands(s.Queue))
	}
}

// checkExists only warns of a Kafka group that may be mistyped, because a new one has no offsets yet either.
func checkExists(ctx context.Context, r *cmdutil.Runtime, c *queues.Catalog, queue string) error {
	if _, err := broker.DescribeQueue(ctx, c.Driver, queue); err != nil && !errors.Is(err, broker.ErrUnsupported) {
		return fmt.Errorf("%s: %w", queue, err)
	}
	if !queuesession.OnKafka(r) {
		return nil
	}
	if similar := c.SimilarNames(ctx, queue); len(similar) > 0 {
		r.Warnf("%v", &resolve.MistypedError{Name: queue, Similar: similar})
	}
	return nil
}
