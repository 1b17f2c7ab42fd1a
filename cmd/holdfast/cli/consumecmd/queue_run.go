package consumecmd

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// service describes the queue's service to its consumer. workers may be nil.
func (q *queueFlags) service(secrets []string, workers *sidecar.Workers) handlercall.Service {
	service := handlercall.Service{
		Reachable: q.reachabilityProbe(secrets, workers), BatchSize: q.batch,
		BrakeIsDefault: q.hasDefaultBrake(), BrokerID: q.brokerID,
	}
	service.PrefetchIsDefault = q.prefetch == 0 && q.rate == 0 // --rate can reduce the prefetch too
	if key := optional.NamedKey(q.orderBy); key == optional.OrderingKey || key == optional.OriginKey {
		service.NamedKey = key
	}
	if q.program != nil && q.program.wantsParked {
		service.OnParked = q.programQueue.ReportParked
	}
	return service
}

// run runs the queue's consumer and its workers, if it has any.
func (q *queueFlags) run(ctx context.Context, consumer queueConsumer, secrets []string, logger *slog.Logger) error {
	q.warnOfWithheldVariables(os.Environ(), secrets, logger)
	q.warnOfBackoffWithoutExhausted(logger)
	if consumer.workers != nil {
		stopWorkers := consumer.workers.Start()
		defer stopWorkers()
	}
	return consumer.Run(ctx)
}

// reachabilityProbe returns a probe that fails while no message could reach the service. Unlike a health check, it says
// nothing about the service's dependencies. workers may be nil.
func (q *queueFlags) reachabilityProbe(secrets []string, workers *sidecar.Workers) sidecar.Probe {
	switch {
	case q.program != nil:
		return func(context.Context) error { return nil } // a parent program is ready before it starts the sidecar
	case workers != nil:
		return workers.Probe
	case q.flags.Changed("http"):
		return sidecar.HTTPProbe(sidecar.HTTPConfig{URL: q.http})
	}
	return sidecar.ExecProbe(q.execConfig(secrets))
}

// warnOfWithheldVariables warns of the environment variables that the command does not inherit, because they may hold
// credentials. It leaves out Holdfast's own.
func (q *queueFlags) warnOfWithheldVariables(environ, secrets []string, logger *slog.Logger) {
	withheld := q.execConfig(secrets).Without
	var names []string
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if value != "" && withheld(name) && !strings.HasPrefix(name, "HOLDFAST_") {
			names = append(names, name)
		}
	}
	if q.command != "" && len(names) > 0 {
		logger.Warn("holdfast: the command does not get these variables; if it needs one, give --pass-env", "queue", q.name, "variables", strings.Join(names, ","))
	}
}

// warnOfBackoffWithoutExhausted warns that with --backoff alone, an outage sends each message to the queue for failed
// messages after its last attempt. By default the message would wait for the service.
func (q *queueFlags) warnOfBackoffWithoutExhausted(logger *slog.Logger) {
	if q.backoff == "" || q.flags.Changed("exhausted") || q.request {
		return
	}
	var sum time.Duration
	for _, delay := range q.policy.Ladder {
		sum += delay
	}
	when := fmt.Sprintf("after failing for %v", sum)
	if len(q.policy.Ladder) == 0 {
		when = "at its first failure"
	}
	logger.Warn("holdfast: with this backoff, a good message is parked "+when+" in a bad deploy, or in an outage that no health check sees; "+
		"to hold it instead, set exhausted to hold", "queue", q.name)
}
