package consumecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
)

// validateAndFill completes q.policy, and returns all mistakes. They quote no text value, because that may come from a
// file and be a secret.
func (q *queueFlags) validateAndFill() (mistakes error) {
	// need records a mistake unless ok is true.
	need := func(ok bool, format string, args ...any) {
		if !ok {
			mistakes = errors.Join(mistakes, fmt.Errorf(format, args...))
		}
	}
	given := q.flags.Changed
	q.checkHandler(need)
	need(q.batch != 0 || !given("batch-wait"), "--batch-wait needs --batch")
	need(0 <= q.batch && q.batch <= maxBatch, "--batch must be 1 to %d, or 0 for none, not %d", maxBatch, q.batch)
	need(0 <= q.batchWait && q.batchWait <= maxBatchWait, "--batch-wait must be 0s to %v, not %v", maxBatchWait, q.batchWait)
	batchesCanFill := q.batch <= 0 || q.prefetch == 0 || q.prefetch >= q.maxInFlight()
	need(batchesCanFill, "--prefetch must be at least --concurrency times --batch (%d), not %d", q.maxInFlight(), q.prefetch)
	need(!q.request || !given("brake"), "--request cannot have a --brake, because a caller waits")
	need(0 <= q.brake.Share && q.brake.Share < 1, "--brake must be a share of the messages, such as 0.5, or 0 for none, not %v", q.brake.Share)
	need(q.exhausted == "park" || q.exhausted == "hold", "--exhausted must be park or hold")
	q.policy.HoldExhausted = q.exhausted == "hold"
	var backoffErr error
	q.policy.Ladder, backoffErr = cmdutil.ParseBackoff(q.backoff, q.request) // Ladder is the backoff's delays
	// Only the errors matter here. buildConsumerConfig makes these two values again.
	_, orderErr := sidecar.OrderKey(q.orderBy, nil, nil)
	_, declareErr := q.declare.ForQueue()
	return errors.Join(mistakes, backoffErr, orderErr, declareErr, q.checkLimits(), q.checkURL(), q.checkHealthURL())
}

// checkHandler checks the flags that say who handles the messages.
func (q *queueFlags) checkHandler(need func(ok bool, format string, args ...any)) {
	given := q.flags.Changed
	if q.program != nil {
		for _, name := range []string{"http", "exec", "worker", "pass-env"} {
			need(!given(name), "--%s has no use here, because the program handles the messages itself", name)
		}
		need(q.policy.Crashes != 1, "--crashes must be at least 2, or one crash would park all messages that were running")
		return
	}
	need(given("http") != given("exec"), "give either --http or --exec")
	need(!q.worker || given("exec"), "--worker needs --exec")
	need(q.worker || q.batch == 0, "--batch needs --worker")
}

// checkLimits lets the library check its own limits, by building a consumer that never runs. Such a consumer does not
// use its broker.
func (q *queueFlags) checkLimits() error {
	cfg := q.baseConfig(func(context.Context, *holdfast.Message) (*holdfast.Reply, error) { return nil, nil })
	_, err := holdfast.NewConsumer(unopenedBroker{}, cfg)
	return err
}

// unopenedBroker is the placeholder for the broker in checkLimits. Its ResolveQueue makes it look like a broker that
// knows a queue by several names. Otherwise the library could refuse a name in --sensitive-keys that the real broker
// would match.
type unopenedBroker struct{ broker.Broker }

func (unopenedBroker) Traits() broker.Traits { return broker.Traits{} }

func (unopenedBroker) Tools() broker.Tools {
	return broker.Tools{ResolveQueue: func(_ context.Context, queue string) (string, error) { return queue, nil }}
}

func (q *queueFlags) checkURL() (err error) {
	if q.http != "" {
		_, err = sidecar.HTTP(sidecar.HTTPConfig{URL: q.http})
	}
	return err
}

func (q *queueFlags) checkHealthURL() error {
	if q.healthURL == "" {
		return nil
	}
	if _, err := sidecar.HealthProbe(q.healthURL, nil); err != nil {
		return fmt.Errorf("--health-url: %w", err)
	}
	return nil
}
