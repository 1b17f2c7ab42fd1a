package triage_test

import (
	"cmp"
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// reportless is a broker that carries no reports, and whose consumer is connected.
type reportless struct {
	broker.Sifter
	uncountable  string
	retriesUntil time.Time // as on SQS, where a retry is in flight
}

func (b reportless) Tools() broker.Tools {
	return broker.Tools{Operations: queues.Tools{Sample: b.Sample}}
}

func (b reportless) Sample(context.Context, string) (flow.Sample, error) {
	if time.Now().Before(b.retriesUntil) {
		return flow.Sample{Unsettled: 1}, nil
	}
	return flow.Sample{}, nil
}

func (b reportless) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if queue == b.uncountable {
		return broker.Depth{}, broker.ErrUnsupported
	}
	depth, err := b.Sifter.Depth(ctx, queue)
	if queue == source {
		depth.Consumers = 1
	}
	return depth, err
}

func TestWait_for_our_consumer_where_it_cannot_report(t *testing.T) {
	const hold, backoff, patience = "orders.hold", 3 * time.Minute, time.Hour
	failedOnce := func(c *broker.Capture) { c.FirstFailedAt = c.FailedAt }
	parkedAtOnce := func(c *broker.Capture) {
		failedOnce(c)
		c.Attempt = 1
	}
	for name, c := range map[string]struct {
		failsInto, uncountable string
		isDown, endsLate       bool
		retriesUnseen          bool
		before                 func(*broker.Capture)
		failsAfter             time.Duration
		want                   triage.End
	}{
		"succeeds":                     {want: triage.EndTaken},
		"parks it":                     {failsInto: parked, want: triage.EndSame},
		"holds it":                     {failsInto: hold, want: triage.EndWaiting},
		"has recorded no backoff":      {failsInto: parked, failsAfter: 130 * time.Second, before: failedOnce, want: triage.EndSame},
		"now retries it":               {failsInto: parked, retriesUnseen: true, before: parkedAtOnce, want: triage.EndSame},
		"is behind":                    {isDown: true, endsLate: true, want: triage.EndUnknown},
		"hides its hold":               {failsInto: hold, uncountable: hold, want: triage.EndUnknown},
		"hides its backlog":            {isDown: true, uncountable: source, want: triage.EndUnknown},
		"hides its backlog, and holds": {failsInto: hold, uncountable: source, want: triage.EndWaiting},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				must := func(err error) {
					if err != nil {
						t.Fatal(err)
					}
				}
				d := newFixture(t)
				b := reportless{Sifter: d.Broker, uncountable: c.uncountable}
				failure := newCapture("one", func(c *broker.Capture) { c.FirstFailedAt = c.FailedAt.Add(-backoff) })
				if c.before != nil {
					c.before(failure)
				}
				if c.retriesUnseen {
					b.retriesUntil = time.Now().Add(backoff)
				}
				d.put(parked, failure)
				f, err := triage.Follow(t.Context(), b, "r1")
				must(err)
				_, _, err = triage.Replay(t.Context(), d, triage.Place{Queue: parked}, triage.ReplayOptions{Queue: source, ID: "r1", Follow: f})
				must(err)
				headers := d.Messages(source)[0].Message.Headers
				if !c.isDown {
					_, err = d.Sift(t.Context(), source, broker.SiftOptions{}, func(context.Context, *broker.Stored) (broker.Action, error) {
						return broker.Action{Verb: broker.VerbDrop}, nil
					})
					must(err)
				}
				if c.failsInto != "" {
					time.AfterFunc(cmp.Or(c.failsAfter, backoff-time.Second), func() {
						d.put(c.failsInto, failure, func(m *broker.Message) {
							maps.Copy(m.Headers, headers)
							failure.Each(func(name string, v any) { m.Headers[name] = v })
						})
					})
				}
				if why := f.WhyUnwatched(t.Context(), b); f.GetsReports() || (why != "") != (c.uncountable == hold) {
					t.Errorf("it is unwatched because of %q", why)
				}
				began := time.Now()
				must(f.Wait(t.Context(), b, []string{parked}, patience, nil))
				if !maps.Equal(f.Ends(), map[triage.End]int{c.want: 1}) || (time.Since(began) >= patience) != c.endsLate {
					t.Errorf("%v after %v, want %s", f.Ends(), time.Since(began), c.want)
				}
			})
		})
	}
}
