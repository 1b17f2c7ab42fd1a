package cli

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// startEndlessTrial leaves plan 1 in a trial whose copy gets no result.
func (o *storeFixture) startEndlessTrial(t *testing.T) result {
	o.storeUsualFailures()
	o.serve("orders.parked")
	o.consume(t, func(context.Context, *holdfast.Message) error {
		<-t.Context().Done()
		return nil
	})
	return o.run("replay", "orders", "--why", "fixed", "--wait=1s")
}

func TestWait_with_a_time_ends_while_the_plan_goes_on(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.want(o.startEndlessTrial(t), cmdutil.ExitNoNews, "plan 1 goes on", "no final result yet for 4 messages")
	})
}

func TestPlan_advises_to_cancel_only_a_replay_that_does_not_run(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.startEndlessTrial(t)
		says := func(text string) {
			t.Helper()
			if r := o.run("plan", "new", "--all", "--discard", "--why", "old"); !strings.Contains(r.out+r.errOut, text) {
				t.Errorf("want %q in:\n%s%s", text, r.out, r.errOut)
			}
		}
		says("in plan 1; a replay already has them")
		o.runLine("plan pause 1", cmdutil.ExitOK)
		says("in plan 1; cancel that one")
	})
}

// growingDelayQueue has a message in orders.retry.10s at the first count after the service has got a copy.
type growingDelayQueue struct {
	*membroker.Broker
	hasCopy *atomic.Bool
	counted chan struct{}
}

func (b growingDelayQueue) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	if queue == "orders.retry.10s" && b.hasCopy.CompareAndSwap(true, false) {
		depth.Messages++
		close(b.counted)
	}
	return depth, err
}

func TestWait_for_a_plan_warns_of_a_delay_queue_before_the_result(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("bank down")
	o.serve("orders.parked")
	o.DeclareQueue("orders.retry.10s")
	o.waiting = append(o.waiting, queues.FailureQueue{Name: "orders.retry.10s", Role: queues.RoleRetry, Sources: []string{"orders"}})
	hasCopy, counted := new(atomic.Bool), make(chan struct{})
	o.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return growingDelayQueue{o.Peer(), hasCopy, counted}, nil
	}
	o.consume(t, func(context.Context, *holdfast.Message) error {
		hasCopy.Store(true)
		select {
		case <-counted:
		case <-t.Context().Done():
		}
		return nil
	})
	o.runLine("replay orders --why fixed --wait=5m", cmdutil.ExitOK, "1 message entered the delay queue orders.retry.10s")
}

func TestWait_by_default_outlasts_the_delay_queues(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	for _, delay := range []time.Duration{10 * time.Second, time.Minute, 5 * time.Minute} {
		name := "orders.retry." + delay.String()
		f.DeclareQueue(name)
		f.waiting = append(f.waiting, queues.FailureQueue{Name: name, Role: queues.RoleRetry, Sources: []string{"orders"}, RetryDelay: delay})
	}
	f.consume(t, succeed)
	f.want(f.run("replay", "orders", "--yes", "--wait"), cmdutil.ExitOK, "waiting up to 7m40s")
}

func TestPlan_does_not_advise_to_cancel_a_plan_that_the_person_may_not_see(t *testing.T) {
	o := newConsoleFixture(t)
	o.park("orders.parked", "of-another-team", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "hr.pay" })
	o.storeUsualFailures()
	o.runLine("plan new --all --why fixed", cmdutil.ExitOK)
	o.vars["HOLDFAST_ACTOR"] = "otto"
	o.wantNone(o.runLine("plan new --all --why fixed", cmdutil.ExitIncomplete, "4 in plan 1; a replay or a discard already has them"), "cancel that one")
	for person, want := range map[string]string{"otto": "an operator of all its queues can cancel it to free them.", "anna": "Cancel that one to free them."} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, strings.TrimSuffix(o.console.url, "/")+"/plans/2", nil)
		o.must(err)
		request.Header.Set("Authorization", "Bearer "+tokenOf(person))
		answer, err := http.DefaultClient.Do(request)
		o.must(err)
		page, err := io.ReadAll(answer.Body)
		o.must(errors.Join(err, answer.Body.Close()))
		if !strings.Contains(string(page), want) {
			t.Errorf("%s is not told %q: %s", person, want, page)
		}
	}
}
