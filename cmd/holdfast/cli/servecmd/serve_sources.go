package servecmd

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// monitorFlags name the sources that serve polls.
type monitorFlags struct {
	management cmdutil.ManagementFlags
	store      cmdutil.StoreFlags
	prometheus string
	queues     []string
	timeout    time.Duration
}

func (f *monitorFlags) add(cmd *cobra.Command) {
	f.management.Add(cmd)
	f.store.Add(cmd)
	cmdutil.AddTimeout(cmd, &f.timeout)
	flags := cmd.Flags()
	flags.StringVar(&f.prometheus, "prometheus", "", "also check the Prometheus at this `URL`; default $HOLDFAST_PROMETHEUS")
	flags.StringArrayVar(&f.queues, "queue", nil, "a queue that a service consumes (repeatable): also check the service's permissions; on brokers other than RabbitMQ, the queue to check")
}

// config returns the sources that serve polls without a store: a broker, a management API or both, and a database if
// one is named.
func (f *monitorFlags) config(r *cmdutil.Runtime) (app.GatherConfig, error) {
	cfg := f.baseConfig(r)
	const sharedParkedQueue = false // serve has no flag --shared
	broker, noBrokerErr := r.BrokerConfig(sharedParkedQueue)
	var err error
	if cfg.Management, cfg.VHost, err = f.management.Address(r, broker.URL); err != nil {
		return cfg, err
	}
	if cfg.Management == "" && noBrokerErr != nil {
		return cfg, noBrokerErr
	}
	cfg.Broker = broker
	cfg.Broker.Namespace = r.Namespace
	cfg.Broker.Name = "holdfast serve"
	if store, err := f.store.Config(r); err == nil { // an error means that no database is named
		cfg.Store = store
		cfg.StoreOptional = f.store.Guessed(r) // DATABASE_URL may be another program's
	}
	return cfg, nil
}

// isSet reports whether any source is named.
func (f *monitorFlags) isSet(r *cmdutil.Runtime) bool {
	return cmp.Or(
		r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables),
		r.FlagOrEnv(f.management.URL, cmdutil.ManagementVariables),
		r.FlagOrEnv(f.store.URL, cmdutil.StoreVariables),
		r.FlagOrEnv(f.prometheus, cmdutil.PrometheusVariables),
	) != ""
}

// configWithStore returns the sources that serve with a store polls for the broker b. The flags, the databases and
// Prometheus are checked only with the primary broker.
func (f *monitorFlags) configWithStore(r *cmdutil.Runtime, service *app.StoreService, b *app.ServedBroker) app.GatherConfig {
	c := service.Config
	if b != c.PrimaryBroker() {
		return app.GatherConfig{Broker: b.Config, Management: b.Management, VHost: app.VHostOf(b.Config.URL), Open: service.OpenBroker, Timeout: f.timeout}
	}
	cfg := f.baseConfig(r)
	cfg.Open = service.OpenBroker
	cfg.Broker = b.Config
	cfg.Management = b.Management
	cfg.Store = c.OutboxDatabase()
	if cfg.Store == c.Store {
		cfg.ExpectFailureStore = true
	} else { // the outbox is in MySQL, which cannot hold the failure store
		cfg.FailureStore = c.Store
	}
	if !f.management.AllVHosts {
		cfg.VHost = app.VHostOf(b.Config.URL)
	}
	return cfg
}

// baseConfig returns the part of the configuration that names neither a broker nor a database.
func (f *monitorFlags) baseConfig(r *cmdutil.Runtime) app.GatherConfig {
	return app.GatherConfig{
		Prometheus: r.FlagOrEnv(f.prometheus, cmdutil.PrometheusVariables), Service: app.ServiceConfig{Queues: f.queues},
		Open: r.Open, OpenStore: r.OpenStore, Timeout: f.timeout,
	}
}

// newGatherFunc returns the function with which the monitor polls the sources in cfg. moreQueues returns further queues
// to examine, and may be nil.
func newGatherFunc(cfg app.GatherConfig, moreQueues func() []string) func(context.Context, *management.Snapshot) (*doctor.Facts, error) {
	cfg.ParkedAges = &app.ParkedAgeMemo{}
	return func(ctx context.Context, previousSnapshot *management.Snapshot) (*doctor.Facts, error) {
		cfg := cfg // each poll changes its own copy
		cfg.Before = previousSnapshot
		if moreQueues != nil {
			all := slices.Concat(cfg.Service.Queues, moreQueues())
			cfg.Service.Queues = slices.Compact(slices.Sorted(slices.Values(all)))
		}
		return app.Gather(ctx, cfg)
	}
}

// oldestMessageTimeout is added to the timeout of a poll. On RabbitMQ, a poll may end by reading the oldest message of
// each queue of parked (failed) messages, to learn its age.
const oldestMessageTimeout = 15 * time.Second

// monitorConfig configures the monitor that runs the checks of holdfast doctor on the sources in cfg. moreQueues
// returns further queues to check, and may be nil.
func (f *serveFlags) monitorConfig(cfg app.GatherConfig, moreQueues func() []string, logger *slog.Logger) app.BrokerMonitorConfig {
	// SQS charges for each request. So polls reuse its answers for a while, unless the user has chosen the interval.
	cfg.Surveys = &app.SurveyMemo{AlwaysAsks: f.everyIsSet}
	return app.BrokerMonitorConfig{Every: f.every, Timeout: cfg.Timeout + oldestMessageTimeout, Logger: logger, Examine: newGatherFunc(cfg, moreQueues)}
}

// watchDatabases exports the metrics of the outbox's and the failure store's databases, which may be the same, until
// stop is called. serverError returns the current error of the server that fills the failure store. The function is nil
// if this process runs no such server.
func watchDatabases(r *cmdutil.Runtime, metrics *daemon.Metrics, outbox, failureStore app.StoreConfig, serverError func() error) (stop func()) {
	databases := map[app.StoreConfig]*app.LazyStore{}
	for _, c := range []app.StoreConfig{outbox, failureStore} {
		databases[c] = &app.LazyStore{Open: func(ctx context.Context) (app.Store, error) { return r.OpenStore(ctx, c) }}
	}
	metrics.WatchTables(databases[outbox])
	metrics.WatchStore(databases[failureStore].Failures, serverError)
	return func() {
		for _, db := range databases {
			db.Close()
		}
	}
}
