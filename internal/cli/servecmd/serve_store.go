package servecmd

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/telemetry"
)

// firstListTimeout is how long a management API that hangs can delay the start.
const firstListTimeout = 5 * time.Second

// storeServer is serve with a failure store. Its addresses and metrics stay, while each reload replaces its site.
type storeServer struct {
	flags   *serveFlags
	runtime *cmdutil.Runtime
	logger  *slog.Logger
	metrics *daemon.Metrics

	consoleURL string
	current    atomic.Pointer[servedSite]
	refused    atomic.Bool // the file has changed, and cannot be used
}

// servedSite is a site with its handlers.
type servedSite struct {
	*app.Site
	endpoints *http.ServeMux
	pages     http.Handler // nil with --console off

	replaced    context.Context
	setReplaced context.CancelFunc
}

func (f *serveFlags) serveStore(ctx context.Context, r *cmdutil.Runtime, k *app.StoreService, logger *slog.Logger) error {
	m, err := daemon.NewMetrics(r.Version)
	if err != nil {
		return err
	}
	defer m.Shutdown()
	s := &storeServer{flags: f, runtime: r, logger: logger, metrics: m}
	_ = k.Config.FindVirtualHosts(ctx, firstListTimeout) // the site reports the error, and tries again
	first, err := s.open(ctx, k, nil)
	if err != nil {
		return err
	}
	s.current.Store(first)
	defer func() { s.current.Load().Service.Close() }()
	if k.Config.Watched().Config.URL == app.LocalBroker && k.Config.Store.URL == app.LocalStore {
		logger.Info("holdfast: using SQLite and the embedded broker; other commands in this folder reach them with these variables",
			"HOLDFAST_STORE", app.LocalStore, "HOLDFAST_BROKER", app.LocalBroker)
	}
	defer watchDatabases(r, m, k.Config.OutboxDatabase(), k.Config.Store, func() error { return s.current.Load().Trouble() })()
	m.WatchServer(func() telemetry.ServerLook { return s.current.Load().Metrics(s.refused.Load()) })
	var pages http.Handler
	if first.pages != nil {
		pages = http.HandlerFunc(s.servePage)
	}
	endpoints := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { s.current.Load().endpoints.ServeHTTP(w, req) })
	stop, consoleURL, err := f.listen(endpoints, pages, logger)
	if err != nil {
		return err
	}
	defer stop()
	s.consoleURL = consoleURL
	return s.run(ctx, settings.NewWatcher(k.Files))
}

func (s *storeServer) open(ctx context.Context, k *app.StoreService, previous *app.Site) (*servedSite, error) {
	site, err := k.Site(ctx, app.SiteConfig{
		Previous: previous, Logger: s.logger, NewCopyFolder: newServeCopyFolder,
		Monitor: func(b *app.ServedBroker) app.BrokerMonitorConfig {
			return s.flags.monitorConfig(s.flags.monitor.configWithStore(s.runtime, k.Config, b), b.Surveyed, s.logger)
		},
	})
	if err != nil {
		return nil, err
	}
	served := &servedSite{Site: site, endpoints: site.Handler(s.metrics.Endpoint)}
	if s.flags.console != consoleOff {
		if served.pages, err = site.Console(ctx, s.runtime.LocalUserName()); err != nil {
			return nil, err
		}
	}
	if served.pages != nil && s.flags.console == "" {
		served.endpoints.HandleFunc("/", s.servePage)
	}
	served.replaced, served.setReplaced = context.WithCancel(context.Background())
	return served, nil
}

// servePage ends a page's stream of changes at a reload, so that the browser has to authenticate again.
func (s *storeServer) servePage(w http.ResponseWriter, req *http.Request) {
	site := s.current.Load()
	if req.Header.Get("Accept") == "text/event-stream" {
		ctx, cancel := context.WithCancel(req.Context())
		defer cancel()
		defer context.AfterFunc(site.replaced, cancel)()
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
		err := daemon.RunUntilOneEnds(ctx, []func(context.Context) error{site.Run, func(running context.Context) error {
			for running.Err() == nil && s.current.Load() == site {
				s.followChange(ctx, running, site, files)
			}
			return nil
		}})
		stopMetrics()
		next := s.current.Load()
		if next != site {
			site.Service.CloseExcept(next.Service)
		}
		if next == site || err != nil || ctx.Err() != nil {
			return err
		}
	}
}

// followChange waits until the file or the virtual hosts change, or running ends. It then tries to replace the site.
func (s *storeServer) followChange(ctx, running context.Context, site *servedSite, files *settings.Watcher) {
	var fileChanged, hostsChanged bool
	_ = daemon.RunUntilOneEnds(running, []func(context.Context) error{ // neither fails
		func(waiting context.Context) error {
			fileChanged = files.AwaitChange(waiting)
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

func (s *storeServer) reloadFile(ctx context.Context, old *servedSite, files *settings.Watcher) {
	next, err := s.openChanged(ctx, old, files)
	s.refused.Store(err != nil)
	if err != nil {
		s.logger.Error("holdfast: the changed configuration cannot be used, so the earlier one stays in force", "error", err)
		s.dropRevokedTokens(ctx, old)
		return
	}
	s.replace(old, next)
	s.logger.Info("holdfast: reloaded the configuration")
}

// dropRevokedTokens is for a refused configuration, as it is once somebody deletes a token's file.
func (s *storeServer) dropRevokedTokens(ctx context.Context, old *servedSite) {
	k, revoked := old.Service.WithoutRevokedTokens()
	if k == nil {
		return
	}
	next, err := s.openSuccessor(ctx, old, k)
	if err != nil {
		s.logger.Error("holdfast: tokens whose files have changed still work: restart serve", "tokens", revoked, "error", err)
		return
	}
	s.replace(old, next)
	s.logger.Warn("holdfast: tokens have ended, because their files no longer have them", "tokens", revoked)
}

func (s *storeServer) reloadVirtualHosts(ctx context.Context, old *servedSite) {
	next, err := s.openSuccessor(ctx, old, old.Service.Unopened())
	if err != nil {
		s.logger.Error("holdfast: the changed virtual hosts cannot be used, so the earlier ones stay in force", "error", err)
		return
	}
	s.replace(old, next)
}

// replace makes the console follow next at once, even while the old site is still stopping.
func (s *storeServer) replace(old, next *servedSite) {
	s.current.Store(next)
	old.setReplaced()
}

func (s *storeServer) openChanged(ctx context.Context, old *servedSite, files *settings.Watcher) (*servedSite, error) {
	f := s.flags
	k, read, err := f.config.LoadWithFiles(s.runtime, f.monitor.store, f.monitor.management.URL)
	files.Add(read)
	if err != nil {
		return nil, err
	}
	return s.openSuccessor(ctx, old, k)
}

// openSuccessor closes k if it fails.
func (s *storeServer) openSuccessor(ctx context.Context, old *servedSite, k *app.StoreService) (next *servedSite, err error) {
	if err = errors.Join(s.flags.checkConsole(&k.Config.Console.Access), k.Succeed(old.Service)); err == nil {
		next, err = s.open(ctx, k, old.Site)
	}
	if err != nil {
		k.CloseExcept(old.Service)
	}
	return next, err
}
