package cli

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
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/address"
	"github.com/holdfast-mq/holdfast/internal/app"
)

const (
	defaultServeAddress = "127.0.0.1:9464"
	defaultServeEvery   = 30 * time.Second
	minServeEvery       = time.Second
	maxServeEvery       = time.Hour

	// beyondLook is for the heads of parked queues, which are looked at after all else.
	beyondLook = 15 * time.Second
)

type serveFlags struct {
	address string
	console string
	remote  bool
	every   time.Duration
	dry     bool
	config  keeperFlags
	looks   serveLooks
	log     logFlags
}

func newServe(r *root) *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run the failure store and its web console, and serve metrics, health and findings",
		Long: "With --config or --ingest, serve moves the failed messages of the queues that you name into a\n" +
			"database, groups them and carries out plans. If you configure nothing at all, it uses SQLite and\n" +
			"an embedded broker in ./holdfast-data. Otherwise it only watches.\n\n" +
			"In every mode it runs the checks of holdfast doctor at regular intervals. It can also look at a\n" +
			"database and a Prometheus. It serves the last result:\n\n" +
			"  /metrics       for Prometheus: queues by role, parked ages, alarms, findings by check\n" +
			"  /findings      the doctor's last report, as JSON\n" +
			"  /health/live   200 while serve itself works\n" +
			"  /health/ready  200 while it can look at the broker and the store works; /health is the same\n\n" +
			"If the broker is down, holdfast_broker_up is 0 and serve keeps trying. These paths have no\n" +
			"authentication, so it listens only on this machine, unless you pass --allow-remote.\n\n" +
			"With a failure store, it also serves the web console at /. On any address but localhost, the\n" +
			"console needs tokens, OpenID Connect or a proxy in the file: see docs/console.md.\n\n" +
			"The first SIGINT or SIGTERM stops it gracefully, the second at once.",
		Example: "  holdfast serve\n  holdfast serve --ingest orders --store sqlite:failures.db\n  holdfast serve --config serve.yaml --check\n" +
			"  holdfast serve --prometheus http://prometheus:9090 --listen 127.0.0.1:9500",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context(), r) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.address, "listen", defaultServeAddress, "serve on this `ADDRESS`; $HOLDFAST_LISTEN replaces the default")
	flags.StringVar(&f.console, "console", "", "serve the web console on this `ADDRESS`, or off; default beside /metrics")
	flags.BoolVar(&f.remote, "allow-remote", false, "listen on an address that other machines can reach; there is no authentication, and responses reveal queue names")
	flags.DurationVar(&f.every, "every", defaultServeEvery, "how often to look: 1s to 1h")
	flags.StringArrayVar(&f.config.ingest, "ingest", nil, "move the parked messages of this source `QUEUE` into the failure store (repeatable)")
	flags.BoolVar(&f.dry, "check", false, "check the configuration and connect to everything that it names, then exit; changes nothing")
	f.config.addFile(cmd)
	f.looks.add(cmd)
	f.log.add(cmd)
	return cmd
}

func (f *serveFlags) run(ctx context.Context, r *root) error {
	logger, mistakes := f.log.logger(r)
	mistakes = errors.Join(mistakes, f.checkTimes(), f.checkAddress())
	if f.config.given(r) || !f.looks.given(r) {
		k, err := f.config.keeper(r, f.looks.store, f.looks.management.url)
		if err == nil {
			err = f.checkConsole(&k.Config.Console.Access)
		}
		if err := errors.Join(mistakes, err); err != nil {
			return err
		}
		defer k.Close()
		return f.keep(ctx, r, k, logger)
	}
	cfg, err := f.looks.config(r)
	if f.console != "" && f.console != consoleOff {
		err = errors.Join(err, usagef("the console shows a failure store: pass --ingest or --config"))
	}
	if err := errors.Join(mistakes, err); err != nil {
		return err
	}
	logger.Info("holdfast: only watching; pass --ingest or --config to run a failure store")
	if f.dry {
		return checked(r, app.Reach(ctx, cfg))
	}
	return f.watch(ctx, r, cfg, nil, nil, logger)
}

func (f *serveFlags) keep(ctx context.Context, r *root, k *app.Keeper, logger *slog.Logger) error {
	cfg := f.looks.beside(r, k.Config)
	if f.dry {
		return checked(r, errors.Join(k.Check(ctx, cfg.Timeout, r.say), app.Reach(ctx, f.looks.common(r))))
	}
	server, err := k.Server(ctx, logger)
	if err != nil {
		return err
	}
	if strings.HasPrefix(cfg.Broker.URL, app.LocalBroker+"?") && cfg.Store.URL == app.LocalStore {
		logger.Info("holdfast: using SQLite and the embedded broker; other commands in this folder reach them with these variables",
			"HOLDFAST_STORE", app.LocalStore, "HOLDFAST_BROKER", app.LocalBroker)
	}
	return f.watch(ctx, r, cfg, k, server, logger)
}

// watch also runs the keeper's server, if there is one.
func (f *serveFlags) watch(ctx context.Context, r *root, cfg app.GatherConfig, k *app.Keeper, server *failures.Server, logger *slog.Logger) error {
	m, err := newMetrics()
	if err != nil {
		return err
	}
	defer m.close()
	lookout := app.LookoutConfig{Every: f.every, Timeout: cfg.Timeout + beyondLook, Logger: logger, Examine: examine(cfg)}
	var work []func(context.Context) error
	if server != nil {
		lookout.Trouble, work = server.Trouble, append(work, server.Run)
	}
	if cfg.Broker.URL != "" {
		heads, err := r.Open(ctx, cfg.Broker)
		if err != nil {
			return err
		}
		defer func() { _ = heads.Close() }()
		lookout.Heads, lookout.VHost = heads, app.VHostOf(cfg.Broker.URL)
	}
	if cfg.Store.URL != "" {
		s := &app.LateStore{Open: func(ctx context.Context) (app.Store, error) { return r.OpenStore(ctx, cfg.Store) }}
		defer s.Close()
		m.watchStore(s)
		m.WatchStore(s.Failures, lookout.Trouble)
	}
	l := app.NewLookout(lookout)
	m.WatchBroker(l.Look)
	var pages http.Handler
	if k != nil && f.console != consoleOff {
		if pages, err = k.Console(ctx, l, r.localName(), logger); err != nil {
			return err
		}
	}
	stop, err := f.listen(l.Handler(m.endpoint), pages, logger)
	var refused *os.SyscallError
	if errors.As(err, &refused) && !errors.Is(err, os.ErrPermission) {
		// A port can become free, and an address can appear late in a boot. After a usageError, systemd would not try again.
		return err
	}
	if err != nil {
		return asUsage(err)
	}
	defer stop()
	return untilOneEnds(ctx, append(work, l.Run))
}

const consoleOff = "off"

// listen serves the console's pages, if there are any, beside the rest or on an address of their own.
func (f *serveFlags) listen(rest *http.ServeMux, pages http.Handler, logger *slog.Logger) (stop func(), err error) {
	if pages != nil && f.console == "" {
		rest.Handle("/", pages)
	}
	web, err := startServer("--listen", "/health and /metrics", f.address, rest, logger)
	if err != nil || pages == nil {
		return web.stop, err
	}
	if f.console == "" {
		logger.Info("holdfast: open the console in your browser", "url", web.url)
		return web.stop, nil
	}
	own, err := startServer("--console", "the console", f.console, pages, logger)
	if err != nil {
		web.stop()
		return nil, err
	}
	return func() {
		own.stop()
		web.stop()
	}, nil
}

func (f *serveFlags) checkConsole(access *console.Access) error {
	at := cmp.Or(f.console, f.address)
	if at == consoleOff || f.console == "" && !f.remote { // checkAddress has seen to that one
		return nil
	}
	host, _, err := net.SplitHostPort(at)
	if err != nil {
		return usagef("the console needs an address with a port, such as 127.0.0.1:8080, not %q", at)
	}
	if !address.Loopback(host) && !access.Guarded() {
		return usagef("other machines could reach the console at %s, and it has no login. Configure console.tokens, console.oidc or "+
			"console.proxy in the file (see docs/console.md), or pass --console 127.0.0.1:8080 or --console off", at)
	}
	return nil
}

func (f *serveFlags) checkTimes() (err error) {
	if f.every < minServeEvery || f.every > maxServeEvery {
		err = usagef("--every must be %v to %v, not %v", minServeEvery, maxServeEvery, f.every)
	}
	if f.looks.timeout <= 0 {
		return errors.Join(err, usagef("--timeout must be the time for one look, not %v", f.looks.timeout))
	}
	return err
}

func (f *serveFlags) checkAddress() error {
	if f.remote {
		return nil
	}
	host, _, err := net.SplitHostPort(f.address)
	if err != nil {
		return usagef("--listen must be an address with a port, such as %s, not %q", defaultServeAddress, f.address)
	}
	if !address.Loopback(host) {
		return usagef("--listen %s can be reached from other machines, and there is no authentication: give a loopback address, such as %s, or --allow-remote", f.address, defaultServeAddress)
	}
	return nil
}
