package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// probeAfter is how long [lateCounts.probe] waits before it asks the broker. If the counts come sooner, it sends no
// request.
const probeAfter = 2 * time.Second

// lateCounts is what holdfast queue NAME prints if the counts miss the deadline. They take many requests, so the broker
// may be merely slow, or not answer at all. A probe, one more request alongside them, tells which.
type lateCounts struct {
	queue  string
	answer chan error // the probe's result; it stays empty if there is none in time
}

func newLateCounts(queue string) lateCounts {
	return lateCounts{queue: queue, answer: make(chan error, 1)}
}

// probe asks the broker to describe the queue, unless ctx ends first.
func (l lateCounts) probe(ctx context.Context, driver app.Broker) {
	if !wait.Sleep(ctx, probeAfter) {
		return
	}
	_, err := broker.DescribeQueue(ctx, driver, l.queue)
	if cmdutil.IsAny(err, broker.ErrConfig, broker.ErrUnsupported) { // The name may be a topic's, so this is no reason to fail.
		err = nil
	}
	if !hasEnded(ctx) {
		l.answer <- err
	}
}

// hasEnded reports whether ctx is done, or past its deadline. A connection with the same deadline can time out a moment
// before ctx is done.
func hasEnded(ctx context.Context) bool {
	if ctx.Err() != nil {
		return true
	}
	deadline, hasDeadline := ctx.Deadline()
	return hasDeadline && !time.Now().Before(deadline)
}

// print shows question marks for a broker that is only slow, and fails for one that has not answered.
func (l lateCounts) print(r *cmdutil.Runtime) error {
	hintToWaitLonger := "holdfast queue --output json " + textfmt.ShellOperands(l.queue) + " waits longer"
	select {
	case err := <-l.answer:
		if errors.Is(err, broker.ErrUnreachable) { // The driver has given up before the deadline, and its error names the address.
			return fmt.Errorf("%s: the broker did not answer: %w\n%s", l.queue, err, hintToWaitLonger)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", l.queue, err)
		}
	default:
		return fmt.Errorf("%s: %w: the broker did not answer within %v\n%s", l.queue, broker.ErrUnreachable, answerWithin, hintToWaitLonger)
	}
	_, err := fmt.Fprintf(r.Stdout, "%s: ? failed, ? retrying, ? waiting\n", render.Printable(l.queue))
	return errors.Join(err, printReport(r, l.queue, findings.QueueReport{NotChecked: []string{
		fmt.Sprintf("its counts: the broker did not answer all requests within %v; %s", answerWithin, hintToWaitLonger),
		"its consumers, and why it may not move: holdfast doctor waits longer",
	}}, incident.Restraint{}))
}
