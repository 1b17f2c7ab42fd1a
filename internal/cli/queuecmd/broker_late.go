package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
)

// probeAfter spares the broker a request if the counts come quickly.
const probeAfter = 2 * time.Second

// lateCounts answers for a queue whose counts have missed the deadline. A count takes many requests, so one more
// request beside them tells a slow broker from one that does not answer at all.
type lateCounts struct {
	queue  string
	answer chan error // of that request; it stays empty if none came in time
}

func newLateCounts(queue string) lateCounts {
	return lateCounts{queue: queue, answer: make(chan error, 1)}
}

// probe sends that request, unless ctx ends first.
func (l lateCounts) probe(ctx context.Context, b app.Broker) {
	if !wait.Sleep(ctx, probeAfter) {
		return
	}
	_, err := broker.DescribeQueue(ctx, b, l.queue)
	if cmdutil.IsAny(err, broker.ErrConfig, broker.ErrUnsupported) { // the name may stand for groups
		err = nil
	}
	if !hasEnded(ctx) {
		l.answer <- err
	}
}

// hasEnded also goes by the clock, because a connection's own deadline can pass a moment before ctx is done.
func hasEnded(ctx context.Context) bool {
	if ctx.Err() != nil {
		return true
	}
	deadline, hasDeadline := ctx.Deadline()
	return hasDeadline && !time.Now().Before(deadline)
}

// print shows question marks for a broker that is only slow, and fails for one that has not answered.
func (l lateCounts) print(r *cmdutil.Runtime) error {
	longer := "holdfast queue --output json " + textfmt.ShellOperands(l.queue) + " waits longer"
	select {
	case err := <-l.answer:
		if errors.Is(err, broker.ErrUnreachable) { // the driver has given up sooner, and knows the address
			return fmt.Errorf("%s: the broker did not answer: %w\n%s", l.queue, err, longer)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", l.queue, err)
		}
	default:
		return fmt.Errorf("%s: %w: the broker did not answer within %v\n%s", l.queue, broker.ErrUnreachable, answerWithin, longer)
	}
	_, err := fmt.Fprintf(r.Stdout, "%s: ? failed, ? retrying, ? waiting\n", render.Printable(l.queue))
	return errors.Join(err, printReport(r, l.queue, findings.QueueReport{NotChecked: []string{
		fmt.Sprintf("its counts: the broker did not answer all requests within %v; %s", answerWithin, longer),
		"its consumers, and why it may not move: holdfast doctor waits longer",
	}}))
}
