package servecmd

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

const (
	defaultServeAddress = "127.0.0.1:9464"
	defaultServeEvery   = 30 * time.Second
	minServeEvery       = time.Second
	maxServeEvery       = time.Hour

	// headBrowseTimeout is added to the timeout of a poll. The poll ends by reading the oldest message of each queue of
	// parked (failed) messages, to learn its age.
	headBrowseTimeout = 15 * time.Second
)

// serveFlags are the flags of holdfast serve. NewServe describes each.
type serveFlags struct {
	address      string // --listen
	console      string // an address, consoleOff, or empty to share address
	allowRemote  bool
	every        time.Duration
	everyIsSet   bool
	checkOnly    bool
	testWebhooks bool
	config       daemon.ConfigFlags
	monitor      monitorFlags
	log          daemon.LogFlags
}

// NewServe returns the command holdfast serve.
func NewServe(r *cmdutil.Runtime) *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run the failure store and its web console, and serve metrics, health and findings",
		Long: "Serve watches your queues, sends alerts and shows the web console. It can also move failed\n" +
			"messages into the failure store, a database in which you search and replay them.\n\n" +
			"With --webhook and a broker, serve watches every queue, and announces those that get dead letters\n" +
			"or whose messages wait too long. Its console shows and replays dead letters, as holdfast console\n" +
			"does. It moves no message by itself, and keeps what it learns in ./holdfast-data. Without a\n" +
			"database, queues in the file only chooses what is watched.\n\n" +
			"With --config, HOLDFAST_CONFIG or --ingest, serve moves the failed messages of the queues that you\n" +
			"name into a database, groups them and carries out plans. If you configure nothing at all, it uses\n" +
			"SQLite and an embedded broker in ./holdfast-data. Otherwise it only watches.\n\n" +
			"List dead-letter queues under dead_letters in the file. holdfast console shows them without moving\n" +
			"a message, and its --print-config writes that file.\n\n" +
			"A name with a * is a pattern, which also matches queues that appear later. Serve reloads the file\n" +
			"when it changes, and keeps the earlier version if the new one has a mistake.\n\n" +
			"In every mode it runs the checks of holdfast doctor at regular intervals. It can also check a\n" +
			"database and a Prometheus. It serves the last result:\n\n" +
			"  /metrics       for Prometheus: queues by role, parked ages, alarms, findings by check\n" +
			"  /findings      the doctor's last report, as JSON\n" +
			"  /health/live   200 while serve itself works; /live is the same\n" +
			"  /health/ready  200 while the store works, or without one, the poll; /ready and /health are the same\n\n" +
			"If the broker is down, holdfast_broker_up is 0 and serve keeps trying. These paths have no\n" +
			"authentication, so it listens only on this machine, unless you pass --allow-remote.\n\n" +
			"With a failure store, it also serves the web console at /. On any address but localhost, the\n" +
			"console needs tokens, OpenID Connect or a proxy in the file: see docs/run/access.md.\n\n" +
			"The first SIGINT or SIGTERM stops it gracefully, the second at once.",
		Example: "  holdfast serve\n  holdfast serve --webhook https://hooks.example.com/holdfast\n  holdfast serve --ingest orders --store sqlite:failures.db\n  holdfast serve --config serve.yaml --check\n" +
			"  holdfast serve --prometheus http://prometheus:9090 --listen 127.0.0.1:9500",
		Args: cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.everyIsSet = cmd.Flags().Changed("every")
			return f.run(cmd.Context(), r)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.address, "listen", defaultServeAddress, "serve on this `ADDRESS`; $HOLDFAST_LISTEN replaces the default")
	flags.StringVar(&f.console, "console", "", "serve the web console on this `ADDRESS`, or off; default beside /metrics")
	flags.BoolVar(&f.allowRemote, "allow-remote", false, "listen on an address that other machines can reach; there is no authentication, and responses reveal queue names")
	flags.DurationVar(&f.every, "every", defaultServeEvery, "how often to poll: 1s to 1h")
	flags.StringArrayVar(&f.config.Ingest, "ingest", nil, "move the parked messages of this source `QUEUE` into the failure store (repeatable)")
	f.config.AddWebhook(cmd)
	flags.BoolVar(&f.checkOnly, "check", false, "check the configuration and connect to everything that it names, then exit; changes nothing")
	flags.BoolVar(&f.testWebhooks, "test-webhooks", false, "send a test notification to each webhook of the configuration, then exit")
	f.config.AddFile(cmd)
	f.monitor.add(cmd)
	f.log.Add(cmd)
	return cmd
}

// run chooses between serve's two forms. With a store, it can keep failed messages, raise alarms and show the console.
// Without one, it only polls what the flags name, and serves the results as metrics and findings.
func (f *serveFlags) run(ctx context.Context, r *cmdutil.Runtime) error {
	logger, mistakes := f.log.Logger(r)
	mistakes = errors.Join(mistakes, f.checkTimes(), f.checkAddress())
	if _, err := r.BrokerConfig(false); f.config.HasWebhook(r) && !f.config.IsSet(r) && !f.testWebhooks {
		// A webhook needs a broker. Serve would otherwise watch an empty embedded one, and seem to work.
		mistakes = errors.Join(mistakes, err)
	}
	if f.config.IsSet(r) || f.config.HasWebhook(r) || f.testWebhooks || !f.monitor.isSet(r) {
		service, err := f.config.Load(r, f.monitor.store, f.monitor.management.URL)
		if err == nil {
			err = f.checkConsole(&service.Config.Console.Access)
		}
		if err := errors.Join(mistakes, err); err != nil {
			return err
		}
		defer service.Close()
		return f.runWithStore(ctx, r, service, logger)
	}
	cfg, err := f.monitor.config(r)
	if f.console != "" && f.console != consoleOff {
		err = errors.Join(err, cmdutil.Usagef("the console shows a failure store: pass --ingest or --config, or run holdfast console"))
	}
	if err := errors.Join(mistakes, err); err != nil {
		return err
	}
	logger.Info("holdfast: only watching; pass --webhook for alarms and the console, --ingest or --config to run a failure store, or see dead letters with holdfast console")
	warnIfNoQueueIsWatched(cfg, logger)
	if f.checkOnly {
		return daemon.ReportCheck(r, app.CheckReachable(ctx, cfg))
	}
	return f.watch(ctx, r, cfg, logger)
}

// warnIfNoQueueIsWatched warns if serve without a store has no queue to check. It finds queues by itself only on
// RabbitMQ, whose URLs are the ones with a virtual host.
func warnIfNoQueueIsWatched(cfg app.GatherConfig, logger *slog.Logger) {
	if cfg.Broker.URL != "" && app.VHostOf(cfg.Broker.URL) == "" && len(cfg.Service.Queues) == 0 {
		logger.Warn("holdfast: no queue is watched, only whether the broker answers: name them with --queue, or pass --webhook")
	}
}

func (f *serveFlags) runWithStore(ctx context.Context, r *cmdutil.Runtime, service *app.StoreService, logger *slog.Logger) error {
	if f.testWebhooks {
		return service.Config.SendTestNotifications(ctx, r.Notef)
	}
	if f.checkOnly {
		return daemon.ReportCheck(r, errors.Join(service.Check(ctx, f.monitor.timeout, r.Notef), app.CheckReachable(ctx, f.monitor.baseConfig(r))))
	}
	return f.serveStore(ctx, r, service, logger)
}

// watch is serve without a store. It polls the sources in cfg, and serves the results until ctx ends.
func (f *serveFlags) watch(ctx context.Context, r *cmdutil.Runtime, cfg app.GatherConfig, logger *slog.Logger) error {
	metrics, err := daemon.NewMetrics(r.Version)
	if err != nil {
		return err
	}
	defer metrics.Shutdown()
	monitorConfig := f.monitorConfig(cfg, nil, logger)
	if cfg.Broker.URL != "" {
		cfg.Broker.Management = cfg.Management
		browser, err := r.Open(ctx, cfg.Broker)
		if err != nil {
			return err
		}
		defer func() { _ = browser.Close() }()
		monitorConfig.Browser = browser
		monitorConfig.VHost = app.VHostOf(cfg.Broker.URL)
	}
	if cfg.Store.URL != "" {
		defer watchDatabases(r, metrics, cfg.Store, cfg.Store, nil)()
	}
	monitor := app.NewBrokerMonitor(monitorConfig)
	metrics.WatchBroker(monitor.Metrics)
	mux := monitor.Handler(metrics.Endpoint)
	mux.HandleFunc("GET /{$}", explainNoConsole)
	stop, _, err := f.listen(mux, nil, logger)
	if err != nil {
		return err
	}
	defer stop()
	return monitor.Run(ctx)
}

// monitorConfig configures the monitor that runs the checks of holdfast doctor on the sources in cfg. moreQueues
// returns further queues to check, and may be nil.
func (f *serveFlags) monitorConfig(cfg app.GatherConfig, moreQueues func() []string, logger *slog.Logger) app.BrokerMonitorConfig {
	if !f.everyIsSet {
		cfg.Surveys = &app.SurveyMemo{} // SQS charges for requests, so polls reuse its answers unless the user chose the interval
	}
	return app.BrokerMonitorConfig{Every: f.every, Timeout: cfg.Timeout + headBrowseTimeout, Logger: logger, Examine: newGatherFunc(cfg, moreQueues)}
}

// watchDatabases exports the metrics of the outbox's and the failure store's databases, which may be the same, until
// stop is called. serverError returns the current error of the store's server, and is nil if this process runs none.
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

func explainNoConsole(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "This holdfast serve only watches: see /findings, /metrics and /health.\n\n"+
		"For alarms and the console: holdfast serve --webhook URL\n"+
		"To see dead letters and leave them where they are: holdfast console\n"+
		"To move them into a failure store, list them under dead_letters: holdfast console --print-config", http.StatusNotFound)
}

const consoleOff = "off"

// listen serves the endpoints on --listen. If --console gives an address, it serves the console's pages there.
// Otherwise the endpoints must include them. pages is nil if there is no console, and consoleURL is then empty.
func (f *serveFlags) listen(endpoints, pages http.Handler, logger *slog.Logger) (stop func(), consoleURL string, err error) {
	web, err := daemon.StartServer("--listen", "/health and /metrics", f.address, endpoints, logger)
	if err != nil || pages == nil {
		return web.Stop, "", classifyListenError(err)
	}
	if f.console == "" {
		logger.Info("holdfast: open the console in your browser", "url", web.URL)
		return web.Stop, withHostName(web.URL), nil
	}
	own, err := daemon.StartServer("--console", "the console", f.console, pages, logger)
	if err != nil {
		web.Stop()
		return nil, "", classifyListenError(err)
	}
	return func() {
		own.Stop()
		web.Stop()
	}, withHostName(own.URL), nil
}

// classifyListenError turns an error that can never go away, such as a bad address or a missing permission, into a
// usage error. systemd does not restart serve after that exit code. Other errors of the system stay as they are,
// because a port can become free, and an address can appear late in a boot.
func classifyListenError(err error) error {
	if _, refused := errors.AsType[*os.SyscallError](err); err == nil || refused && !errors.Is(err, os.ErrPermission) {
		return err
	}
	return cmdutil.AsUsage(err)
}

// withHostName makes the URL of a listener usable as a link. If it has the address of all interfaces, such as 0.0.0.0,
// that becomes the machine's name.
func withHostName(url string) string {
	host, _ := os.Hostname()
	host = "//" + cmp.Or(host, "localhost") + ":"
	return strings.NewReplacer("//[::]:", host, "//0.0.0.0:", host).Replace(url)
}

// checkConsole refuses a console without a login on an address that other machines can reach.
func (f *serveFlags) checkConsole(access *console.Access) error {
	at := cmp.Or(f.console, f.address)
	if at == consoleOff || f.console == "" && !f.allowRemote { // checkAddress has seen to that one
		return nil
	}
	host, _, err := net.SplitHostPort(at)
	if err != nil {
		return cmdutil.Usagef("the console needs an address with a port, such as 127.0.0.1:8080, not %q", at)
	}
	if !address.Loopback(host) && !access.Guarded() {
		return cmdutil.Usagef("other machines could reach the console at %s, and it has no login. Configure console.tokens, console.oidc or "+
			"console.proxy in the file (see docs/run/access.md), or pass --console 127.0.0.1:8080 or --console off", at)
	}
	return nil
}

func (f *serveFlags) checkTimes() (err error) {
	if f.every < minServeEvery || f.every > maxServeEvery {
		err = cmdutil.Usagef("--every must be %v to %v, not %v", minServeEvery, maxServeEvery, f.every)
	}
	if f.monitor.timeout <= 0 {
		return errors.Join(err, cmdutil.Usagef("--timeout must be the time for one check of the broker, not %v", f.monitor.timeout))
	}
	return err
}

func (f *serveFlags) checkAddress() error {
	if f.allowRemote {
		return nil
	}
	host, _, err := net.SplitHostPort(f.address)
	if err != nil {
		return cmdutil.Usagef("--listen must be an address with a port, such as %s, not %q", defaultServeAddress, f.address)
	}
	if !address.Loopback(host) {
		return cmdutil.Usagef("--listen %s can be reached from other machines, and there is no authentication: give a loopback address, such as %s, or --allow-remote", f.address, defaultServeAddress)
	}
	return nil
}
