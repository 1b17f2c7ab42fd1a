package consumecmd

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/internal/consumer/ratelimit"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// buildConsumerConfig returns the configuration of the queue's consumer, and its workers if it has any. secrets names
// the environment variables that the settings have read, which a command must not inherit.
func (q *queueFlags) buildConsumerConfig(secrets []string, f *formats.Formats, logger *slog.Logger) (holdfast.ConsumerConfig, *sidecar.Workers, error) {
	orderBy, err := sidecar.OrderKey(q.orderBy, f, logger.With("queue", q.name))
	if err != nil {
		return holdfast.ConsumerConfig{}, nil, err
	}
	if q.healthCheck, err = q.newHealthCheck(logger); err != nil {
		return holdfast.ConsumerConfig{}, nil, err
	}
	cfg, workers, err := q.configWithHandler(secrets, logger)
	cfg.OrderBy = orderBy
	cfg.StrictOrder = q.strictOrder
	cfg.HealthCheck = q.healthCheck
	return cfg, workers, err
}

// configWithHandler chooses the handler: an HTTP endpoint, the parent program, a command or workers.
func (q *queueFlags) configWithHandler(secrets []string, logger *slog.Logger) (holdfast.ConsumerConfig, *sidecar.Workers, error) {
	if q.flags.Changed("http") {
		handle, err := sidecar.HTTP(sidecar.HTTPConfig{
			URL: q.http, Token: q.token, Concurrency: q.concurrency, Reply: q.request,
			HoldsRefused: q.flags.Changed("hold"), // with --hold, a 429 or 503 without Retry-After is held too
		})
		return q.baseConfig(handle), nil, err
	}
	timeout := cmp.Or(q.policy.Timeout, defaults.Timeout) // --timeout 0 means the library's default
	if q.program != nil {
		q.programQueue = q.program.Queue(sidecar.ProgramQueueConfig{
			Name: q.givenName, Concurrency: cmp.Or(q.concurrency, 1), Batch: q.batch, BatchWait: q.batchWait,
			Timeout: timeout, Reply: q.request, Publisher: q.publisher, Stopping: q.program.stopping, HealthCheck: q.healthCheck,
			ReplyTo: q.replyTo, Logger: logger.With("queue", q.name),
		})
		return q.configWithOwnTimeout(timeout, q.programQueue.Handle), nil, nil
	}
	command := q.execConfig(secrets)
	if !q.worker {
		handle, err := sidecar.Exec(command)
		return q.baseConfig(handle), nil, err
	}
	workers, err := sidecar.NewWorkers(sidecar.WorkerConfig{
		ExecConfig: command, Processes: cmp.Or(q.concurrency, 1), Batch: q.batch, BatchWait: q.batchWait,
		Timeout: timeout, StartTimeout: max(timeout, defaultCallTimeout), Logger: logger.With("queue", q.name),
		RawOutput: q.rawOutput, Publisher: q.publisher,
	})
	return q.configWithOwnTimeout(timeout, workers.Handle), workers, err
}

// baseConfig returns the part of a consumer's configuration that is the same for each kind of handler.
func (q *queueFlags) baseConfig(handle sidecar.Handler) holdfast.ConsumerConfig {
	cfg := holdfast.ConsumerConfig{
		Queue: q.name, ReplyTo: q.replyTo, Policy: q.policy, Concurrency: q.maxInFlight(), SensitiveKeys: q.sensitiveKeys,
		Prefetch: cmp.Or(q.prefetch, q.prefetchByDefault()), Declare: q.declaration(), Rate: q.rate,
	}
	if !q.userChoseParking() {
		// Ladder is the backoff. nil gives the same default delays, but leaves the parking to the library.
		cfg.Policy.Ladder = nil
	}
	if q.request {
		cfg.Answer = handle // a handler whose result is sent as the reply
		return cfg
	}
	cfg.Brake = brake.Off // unless hasDefaultBrake
	if q.userChoseBrake() && q.brake.Share > 0 {
		cfg.Brake = q.brake
	}
	cfg.Handler = func(ctx context.Context, m *holdfast.Message) error {
		_, err := handle(ctx, m)
		return err
	}
	return cfg
}

// configWithOwnTimeout is baseConfig for workers and programs, whose handlers enforce --timeout themselves. The
// consumer's own timeout must then be much longer, because a message may also wait for a free worker, or run again
// after its batch has failed.
func (q *queueFlags) configWithOwnTimeout(timeout time.Duration, handle sidecar.Handler) holdfast.ConsumerConfig {
	cfg := q.baseConfig(handle)
	cfg.Policy.Timeout = batching.MessageTimeout(timeout, defaults.Timeout, maxTimeout)
	return cfg
}

func (q *queueFlags) execConfig(secrets []string) sidecar.ExecConfig {
	return sidecar.ExecConfig{Command: q.command, Reply: q.request, Without: func(name string) bool {
		isSecret := cmdutil.IsSecretVariable(name) || slices.Contains(secrets, name)
		return isSecret && !slices.Contains(q.passEnv, name)
	}}
}

// declaration returns nil without --declare.
func (q *queueFlags) declaration() *holdfast.Declaration {
	d, _ := q.declare.ForQueue() // validateAndFill reports the mistakes
	return d
}

// maxInFlight is how many messages can be worked on at once.
func (q *queueFlags) maxInFlight() int { return cmp.Or(q.concurrency, 1) * max(q.batch, 1) }

// prefetchByDefault returns the prefetch without --prefetch: twice as many messages as can run at once, but at least
// the library's default. A low --rate reduces it.
func (q *queueFlags) prefetchByDefault() int {
	size := min(max(2*q.maxInFlight(), defaultPrefetch), maxPrefetch)
	return ratelimit.Prefetch(q.rate, size, q.maxInFlight())
}

// newHealthCheck returns the check whose failure pauses the consumer: the queue's health URL, or else the check of its
// parent program. It returns nil if neither applies.
func (q *queueFlags) newHealthCheck(logger *slog.Logger) (sidecar.Probe, error) {
	switch {
	case q.healthURL != "":
		return sidecar.HealthProbe(q.healthURL, logger.With("queue", q.name))
	case q.program != nil && q.program.hasHealthCheck && !q.hasRequests:
		return q.program.CheckHealth, nil
	}
	return nil, nil
}

// userChoseParking reports whether the user has given a setting that decides when a message is parked, that is, moved
// to the queue for failed messages. If not, the library decides after the last attempt. It parks the message if the
// service works for other messages, and otherwise keeps trying it at long intervals.
func (q *queueFlags) userChoseParking() bool {
	return q.backoff != "" || q.flags.Changed("exhausted") || q.userChoseBrake()
}

// hasDefaultBrake reports whether the default brake pauses this queue when most messages fail. A pause would leave the
// callers of requests waiting, so a queue that has requests gets a brake only if the user has asked for one.
func (q *queueFlags) hasDefaultBrake() bool { return !q.hasRequests && !q.userChoseBrake() }

func (q *queueFlags) userChoseBrake() bool {
	return slices.ContainsFunc([]string{"brake", "brake-min", "brake-window", "brake-probe"}, q.flags.Changed)
}
