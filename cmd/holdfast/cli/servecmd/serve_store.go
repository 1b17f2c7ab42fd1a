package servecmd

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// Serve reloads its configuration while it runs. All that it runs for one version of the configuration is a "site"
// ([app.Site]). When the file or RabbitMQ's list of virtual hosts changes, serve opens a new site on the same
// connections, switches its HTTP handlers to it, and stops the old one. If the new site cannot be opened, the old one
// stays. A site is built from a "service" ([app.StoreService]), which has that configuration and its connections.

// firstListTimeout limits the first request for RabbitMQ's virtual hosts, so that a management API that hangs delays
// the start only briefly.
const firstListTimeout = 5 * time.Second

// reloadRetryPause is the time between two tries to compare a changed file with a store whose database is down.
const reloadRetryPause = 5 * time.Second

// storeServer is serve with a failure store. It has what outlasts a reload, such as the metrics, and the current site.
type storeServer struct {
	flags   *serveFlags
	runtime *cmdutil.Runtime
	logger  *slog.Logger
	metrics *daemon.Metrics

	ownerKey     *ownerkey.Key
	consoleURL   string
	current      atomic.Pointer[servedSite]
	reloadFailed atomic.Bool // the file has changed, and its last version cannot be used
	retryReload  bool        // that is only because the database did not answer; only run's goroutines use it, in turn
}

// servedSite is a site with its HTTP handlers.
type servedSite struct {
	*app.Site
	endpoints *http.ServeMux // health, metrics and findings, and the pages if they share the address
	pages     http.Handler   // the web console; nil with --console off

	replaced     context.Context // ends when a new site takes over
	markReplaced context.CancelFunc
}

// serveStore opens the first site, starts to listen, and runs until ctx ends or a site fails.
func (f *serveFlags) serveStore(ctx context.Context, r *cmdutil.Runtime, service *app.StoreService, logger *slog.Logger) error {
	metrics, err := daemon.NewMetrics(r.Version)
	if err != nil {
		return err
	}
	defer metrics.Shutdown()
	s := &storeServer{flags: f, runtime: r, logger: logger, metrics: metrics, ownerKey: ownerkey.New(ownerkey.Folder(r.Getenv))}
	defer s.ownerKey.Withdraw()
	_ = service.Config.FindVirtualHosts(ctx, firstListTimeout) // the site reports the error, and tries again
	first, err := s.open(ctx, service, nil)
	if err != nil {
		return err
	}
	s.current.Store(first)
	defer func() { s.current.Load().Service.Close() }() // closes the last site's connections; run closes the earlier ones
	primaryBroker := service.Config.PrimaryBroker()
	if primaryBroker.Config.URL == app.LocalBroker && service.Config.Store.URL == app.LocalStore {
		logger.Info("holdfast: using SQLite and the embedded broker; other commands in this folder reach them with these variables",
			"HOLDFAST_STORE", app.LocalStore, "HOLDFAST_BROKER", app.LocalBroker)
	}
	// The metrics and the handlers below outlast a reload, so each looks up the current site when it is called.
	serverError := func() error { return s.current.Load().Trouble() }
	closeDatabases := watchDatabases(r, metrics, service.Config.OutboxDatabase(), service.Config.Store, serverError)
	defer closeDatabases()
	metrics.WatchServer(func() telemetry.ServerSnapshot { return s.current.Load().Metrics(s.reloadFailed.Load()) })
	var pages http.Handler
	if first.pages != nil {
		pages = http.HandlerFunc(s.servePage)
	}
	endpoints := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { s.current.Load().endpoints.ServeHTTP(w, req) })
	stop, consoleServer, err := f.listen(endpoints, pages, logger)
	if err != nil {
		return err
	}
	defer stop()
	if consoleServer != nil {
		s.consoleURL = withHostName(consoleServer.URL)
		s.announceConsole(consoleServer, &service.Config.Console.Access)
	}
	return s.run(ctx, settings.NewWatcher(service.Files))
}

func (s *storeServer) announceConsole(web *daemon.Server, access *console.Access) {
	const open = "holdfast: open the console in your browser"
	if link := ownerLink(s.ownerKey, access, web, s.logger); link != "" {
		s.logger.Info(open, "url", link)
		s.logger.Info("holdfast: " + anotherLinkHint(web.URL))
	} else if s.flags.console == "" { // the line about a server of its own has its address already
		s.logger.Info(open, "url", web.URL)
	}
}

// open builds the site for service, and does not run it yet. previous is nil for the first site.
func (s *storeServer) open(ctx context.Context, service *app.StoreService, previous *app.Site) (*servedSite, error) {
	site, err := service.Site(ctx, app.SiteConfig{
		Previous: previous, Logger: s.logger, NewCopyFolder: newServeCopyFolder,
		Monitor: func(b *app.ServedBroker) app.BrokerMonitorConfig {
			sources := s.flags.monitor.configWithStore(s.runtime, service, b)
			moreQueues := b.Surveyed
			return s.flags.monitorConfig(sources, moreQueues, s.logger)
		},
	})
	if err != nil {
		return nil, err
	}
	served := &servedSite{Site: site, endpoints: site.Handler(s.metrics.Endpoint)}
	if s.flags.console != consoleOff {
		if served.pages, err = site.Console(ctx, s.runtime.LocalUserName(), s.ownerKey); err != nil {
			return nil, err
		}
	}
	if served.pages != nil && s.flags.console == "" { // the console shares the address of --listen
		served.endpoints.HandleFunc("/", s.servePage)
	}
	served.replaced, served.markReplaced = context.WithCancel(context.Background())
	return served, nil
}

// servePage passes a request to the current site's console. A page's stream of live updates would outlast a reload, and
// so outlast a login that the reload has revoked. So a reload ends the stream, and the browser has to authenticate
// again.
func (s *storeServer) servePage(w http.ResponseWriter, req *http.Request) {
	site := s.current.Load()
	if req.Header.Get("Accept") == "text/event-stream" {
		ctx, cancel := context.WithCancel(req.Context())
		defer cancel()
		unwatch := context.AfterFunc(site.replaced, cancel)
		defer unwatch()
		req = req.WithContext(ctx)
	}
	site.pages.ServeHTTP(w, req)
}

// run runs one site after the other, until ctx ends or a site fails.
func (s *storeServer) run(ctx context.Context, files *settings.Watcher) error {
	for {
		site := s.current.Load()
		site.Server.SetDefaultConsoleURL(s.consoleURL)
		stopMetrics := site.WatchBrokers(s.metrics.Telemetry)
		untilReplaced := func(running context.Context) error {
			for running.Err() == nil && s.current.Load() == site {
				s.awaitChangeAndReload(ctx, running, site, files)
			}
			return nil // this stops site.Run
		}
		err := daemon.RunUntilOneEnds(ctx, []func(context.Context) error{site.Run, untilReplaced})
		stopMetrics()
		next := s.current.Load()
		if next == site { // it has ended without a reload
			return err
		}
		site.Service.CloseExcept(next.Service) // keeps the connections that the two share
		if err != nil || ctx.Err() != nil {
			return err
		}
	}
}

// awaitChangeAndReload waits until the file or the virtual hosts change, and then tries to replace the site. running is
// the site's own context, and the wait ends with it. The new site is opened with ctx, because it must outlive the old
// one.
func (s *storeServer) awaitChangeAndReload(ctx, running context.Context, site *servedSite, files *settings.Watcher) {
	var fileChanged, hostsChanged bool
	_ = daemon.RunUntilOneEnds(running, []func(context.Context) error{ // neither fails
		func(waiting context.Context) error {
			fileChanged = s.awaitFile(waiting, files)
			return nil
		},
		func(waiting context.Context) error {
			hostsChanged = site.AwaitVirtualHosts(waiting, s.flags.every, s.flags.monitor.timeout)
			return nil
		},
	})
	switch {
	case fileChanged:
		s.reloadFile(ctx, site, files)
	case hostsChanged:
		s.reloadVirtualHosts(ctx, site)
	}
}

// awaitFile reports whether the file should be read again: because it has changed, or to retry the last reload.
func (s *storeServer) awaitFile(ctx context.Context, files *settings.Watcher) bool {
	if !s.retryReload {
		return files.AwaitChange(ctx)
	}
	pause, cancel := context.WithTimeout(ctx, reloadRetryPause)
	defer cancel()
	return files.AwaitChange(pause) || ctx.Err() == nil
}

func (s *storeServer) reloadFile(ctx context.Context, old *servedSite, files *settings.Watcher) {
	next, err := s.openChanged(ctx, old, files)
	s.reloadFailed.Store(err != nil)
	s.retryReload = errors.Is(err, app.ErrNotCompared)
	if err != nil {
		s.logger.Error("holdfast: the changed configuration cannot be used, so the earlier one stays in force", "error", err)
		s.dropRevokedTokens(ctx, old)
		return
	}
	s.replace(old, next)
	s.logger.Info("holdfast: reloaded the configuration")
}

// dropRevokedTokens runs after a failed reload, and ends the console's login tokens whose files were deleted or
// changed. Deleting a token's file itself makes the reload fail, and the old configuration would keep that token valid.
func (s *storeServer) dropRevokedTokens(ctx context.Context, old *servedSite) {
	service, revoked := old.Service.WithoutRevokedTokens()
	if service == nil { // no token was revoked
		return
	}
	next, err := s.openSuccessor(ctx, old, service)
	if err != nil {
		s.logger.Error("holdfast: tokens whose files have changed still work: restart serve", "tokens", revoked, "error", err)
		return
	}
	s.replace(old, next)
	s.logger.Warn("holdfast: tokens have ended, because their files no longer have them", "tokens", revoked)
}

func (s *storeServer) reloadVirtualHosts(ctx context.Context, old *servedSite) {
	sameConfig := old.Service.Unopened()
	next, err := s.openSuccessor(ctx, old, sameConfig)
	if err != nil {
		s.logger.Error("holdfast: the changed virtual hosts cannot be used, so the earlier ones stay in force", "error", err)
		return
	}
	s.replace(old, next)
}

// replace directs new requests to next at once, even while the old site is still stopping.
func (s *storeServer) replace(old, next *servedSite) {
	s.current.Store(next)
	old.markReplaced()
}

// openChanged reads the configuration again, and opens its site. It watches the files that it has read even if they
// have a mistake, so that it notices the correction.
func (s *storeServer) openChanged(ctx context.Context, old *servedSite, files *settings.Watcher) (*servedSite, error) {
	f := s.flags
	service, filesRead, err := f.config.LoadWithFiles(s.runtime, f.monitor.store, f.monitor.management.URL)
	files.Add(filesRead)
	if err != nil {
		return nil, err
	}
	return s.openSuccessor(ctx, old, service)
}

// openSuccessor opens the site for service, on the connections of old. If that fails, it closes the connections that
// service does not share with old.
func (s *storeServer) openSuccessor(ctx context.Context, old *servedSite, service *app.StoreService) (next *servedSite, err error) {
	consoleErr := s.flags.checkConsole(&service.Config.Console.Access)
	inheritErr := service.Succeed(old.Service) // takes over the connections; fails if the change needs a restart
	err = errors.Join(consoleErr, inheritErr)
	if err == nil {
		next, err = s.open(ctx, service, old.Site)
	}
	if err != nil {
		service.CloseExcept(old.Service)
	}
	return next, err
}
