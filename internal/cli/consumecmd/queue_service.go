package consumecmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
)

// With --rate, the default prefetch is the work of ratedPrefetchTime, and no message waits for longer than maxRateWait. A
// broker takes back messages that wait for too long.
const (
	ratedPrefetchTime = 30 * time.Second
	maxRateWait       = 20 * time.Minute
)

func (q *queueFlags) usualPrefetch() int {
	size := min(max(2*q.maxInFlight(), defaultPrefetch), maxPrefetch)
	if q.rate > 0 {
		return max(int(min(q.rate*ratedPrefetchTime.Seconds(), float64(size))), q.maxInFlight())
	}
	return size
}

func (q *queueFlags) checkService() (mistakes error) {
	switch taken := max(q.prefetch, q.maxInFlight()); {
	case q.rate < 0, math.IsNaN(q.rate), math.IsInf(q.rate, 0):
		mistakes = fmt.Errorf("--rate must be a number of messages a second, or 0 for no limit, not %v", q.rate)
	case q.rate > 0 && float64(taken)/q.rate > maxRateWait.Seconds():
		mistakes = fmt.Errorf("at --rate %v, a message would wait here for more than %v minutes: raise it, or lower --prefetch, --concurrency or --batch", q.rate, maxRateWait.Minutes())
	}
	if q.healthURL == "" {
		return mistakes
	}
	if _, err := sidecar.HealthProbe(q.healthURL, nil); err != nil {
		return errors.Join(mistakes, fmt.Errorf("--health-url: %w", err))
	}
	return mistakes
}

// service describes the queue's service to its consumer. workers may be nil.
func (q *queueFlags) service(secrets []string, workers *sidecar.Workers, logger *slog.Logger) (s handlercall.Service, err error) {
	s = handlercall.Service{Reachable: q.probe(secrets, workers), Rate: q.rate, BrokerID: q.brokerID}
	if q.healthURL != "" {
		s.Healthy, err = sidecar.HealthProbe(q.healthURL, logger.With("queue", q.name))
	}
	return s, err
}

// probe returns a check of the queue's service. workers may be nil.
func (q *queueFlags) probe(secrets []string, workers *sidecar.Workers) sidecar.Probe {
	switch {
	case q.program != nil:
		return func(context.Context) error { return nil } // it was ready before it started us
	case workers != nil:
		return workers.Probe
	case q.flags.Changed("http"):
		return sidecar.HTTPProbe(sidecar.HTTPConfig{URL: q.http})
	}
	return sidecar.ExecProbe(q.execConfig(secrets))
}

// logWithheld names the variables that the command would have without the sidecar, apart from Holdfast's own.
func (q *queueFlags) logWithheld(environ, secrets []string, logger *slog.Logger) {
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

// run runs the queue's consumer and its workers, if it has any.
func (q *queueFlags) run(ctx context.Context, consumer queueConsumer, secrets []string, logger *slog.Logger) error {
	service, err := q.service(secrets, consumer.workers, logger)
	if err != nil {
		return err
	}
	q.logWithheld(os.Environ(), secrets, logger)
	if consumer.workers != nil {
		defer consumer.workers.Start()()
	}
	if q.prefetch == 0 && q.rate == 0 {
		ctx = prefetch.AsDefault(ctx)
	}
	return consumer.Run(handlercall.WithService(ctx, service))
}
