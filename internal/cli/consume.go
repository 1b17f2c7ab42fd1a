package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/sidecar"
)

// checkTimeout is how long --check waits for the broker.
const checkTimeout = 30 * time.Second

// consumeFlags are those of the process. With a file, it has several queues.
type consumeFlags struct {
	queue *queueFlags
	file  string
	dry   bool

	shared  bool
	grace   time.Duration
	health  string
	idle    time.Duration
	release string
	log     logFlags
}

func newConsume(r *root) *cobra.Command {
	f := consumeFlags{queue: newQueueFlags("")}
	cmd := &cobra.Command{
		Use:   "consume (--queue Q (--http URL | --exec CMD) | --config FILE)",
		Short: "Consume queues for a service in any language: over HTTP, with a command, or with a worker",
		Long: "Consume passes each message of a queue to an HTTP endpoint, to a command, or to a worker process\n" +
			"that stays alive. It retries, holds or parks the messages that fail. With --config, it consumes\n" +
			"several queues. See docs/sidecar.md.\n\n" +
			sidecar.Help + "\n\n" +
			"While the endpoint accepts no connections, the command does not exist, or no worker can start,\n" +
			"consume takes no messages. It continues by itself, and no message loses an attempt.\n\n" +
			"The first SIGINT or SIGTERM stops it gracefully, the second at once.",
		Example: "  holdfast consume --queue orders --http http://127.0.0.1:8080/orders\n  holdfast consume --queue orders --exec './handle-order' --ladder 1s,1m,10m\n" +
			"  holdfast consume --queue orders --exec 'python3 worker.py' --worker --concurrency 4\n  holdfast consume --config queues.yaml --check",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd, r) },
	}
	flags := cmd.Flags()
	flags.AddFlagSet(f.queue.flags)
	flags.StringVar(&f.queue.name, "queue", "", "the queue to consume; it must exist, and Holdfast never changes it")
	flags.StringVar(&f.file, "config", "", "YAML `FILE` with several queues and their settings")
	flags.BoolVar(&f.dry, "check", false, "check the settings and look for the queues, then exit; takes no message and runs no command")
	flags.BoolVar(&f.shared, "shared", false, "park into the queue that all consumers share, <namespace>.parked")
	flags.DurationVar(&f.grace, "grace", 20*time.Second, "how long running calls may take after a signal to stop")
	flags.StringVar(&f.health, "health-addr", "", "serve /health, /ready, /live, /books and /metrics on this `ADDRESS`, such as 127.0.0.1:9000")
	flags.StringVar(&f.release, "release", "", "which `RELEASE` of the service this is, recorded with each failure; default $HOLDFAST_RELEASE")
	flags.DurationVar(&f.idle, "until-idle", 0, "stop after this time without any work")
	f.log.add(cmd)
	return cmd
}

func (f *consumeFlags) run(cmd *cobra.Command, r *root) error {
	logger, mistakes := f.log.logger(r)
	c, err := f.config(cmd.Flags(), r)
	if err := errors.Join(mistakes, err); err != nil {
		return asUsage(err)
	}
	f.release = cmp.Or(f.release, r.Getenv("HOLDFAST_RELEASE"), failures.UnknownRelease)
	return r.withBroker(cmd.Context(), f.shared, func(b app.Broker) error { return f.consume(cmd.Context(), r, b, c, logger) })
}

func (f *consumeFlags) consume(ctx context.Context, r *root, b app.Broker, c *consumeConfig, logger *slog.Logger) error {
	m, err := newMetrics()
	if err != nil {
		return err
	}
	defer m.close()
	idle := newIdleWatch(f.idle)
	all := consumers{named: f.file != ""}
	var work []func(context.Context) error
	for _, q := range c.queues {
		cfg, workers, err := q.target(c.secrets, logger)
		if err != nil {
			return asUsage(err)
		}
		cfg.Grace, cfg.Release, cfg.Observer = f.graceOrNone(), f.release, holdfast.Observers(holdfast.LogObserver(logger), idle, m)
		consumer, err := holdfast.NewConsumer(b, cfg)
		if err != nil {
			return asUsage(err)
		}
		m.Watch(consumer)
		all.list = append(all.list, queueConsumer{consumer, workers})
		work = append(work, func(ctx context.Context) error {
			if workers != nil {
				defer workers.Start()()
			}
			return consumer.Run(ctx)
		})
	}
	if f.dry {
		return checked(r, errors.Join(findQueues(ctx, r, b, c.queues), r.checkRemovals(ctx, c.places(b))))
	}
	defer r.logRemovals(ctx, c.places(b), logger)()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	health, err := startHealth(f.health, m.beside(healthHandler(all)), logger)
	if err != nil {
		return asUsage(err)
	}
	defer health.stop()
	idle.start(ctx, all, stop)
	err = untilOneEnds(ctx, work)
	if err = cmp.Or(err, r.printBooks(all)); err == nil && f.idle > 0 && all.any(func(h holdfast.Health) bool { return h.Braked != "" }) {
		return errBraked
	}
	return err
}

var errBraked = errors.New("the brake is on, since most messages failed, and the rest are still in the queue: see holdfast parked; " +
	"fix the cause, then run the same command again")

// graceOrNone turns a typed 0, which is none, into what the library calls so.
func (f *consumeFlags) graceOrNone() time.Duration {
	if f.grace == 0 {
		return -1
	}
	return f.grace
}

func findQueues(ctx context.Context, r *root, b app.Broker, queues []*queueFlags) (all error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, q := range queues {
		switch depth, err := b.Depth(ctx, q.name); {
		case err == nil:
			r.say("%s exists; messages there now: %d", q.name, depth.Messages)
		case errors.Is(err, broker.ErrUnsupported):
			r.say("%s was not checked: this broker cannot count its messages", q.name)
		case is(err, broker.ErrUnreachable, broker.ErrCredentials):
			return errors.Join(all, err) // the other queues would say the same
		default:
			all = errors.Join(all, err)
		}
	}
	return all
}

// consumers are those of one process.
type consumers struct {
	list []queueConsumer

	// named is set with a file, however many queues it has. Then reports are lists, and name each queue.
	named bool
}

func (c consumers) health() (all []holdfast.Health) {
	for _, one := range c.list {
		all = append(all, one.Health())
	}
	return all
}

func (c consumers) any(match func(holdfast.Health) bool) bool {
	return slices.ContainsFunc(c.health(), match)
}

type queueBooks struct {
	Queue string `json:"queue,omitempty"`
	holdfast.Books
}

func (c consumers) books() (all []queueBooks) {
	for _, h := range c.health() {
		if !c.named {
			h.Queue = ""
		}
		all = append(all, queueBooks{h.Queue, h.Books})
	}
	return all
}

func (r *root) printBooks(c consumers) (err error) {
	for _, b := range c.books() {
		if r.json() {
			err = cmp.Or(err, r.emit(b))
			continue
		}
		if c.named {
			b.Queue = printable(b.Queue) + ": "
		}
		_, printErr := fmt.Fprintf(r.Stdout, "%sreceived %d: done %d, delayed %d, held %d, parked %d, discarded %d, released %d, in flight %d\n",
			b.Queue, b.Received, b.Done, b.Delayed, b.Held, b.Parked, b.Discarded, b.Released, b.InFlight)
		err = cmp.Or(err, printErr)
	}
	return err
}
