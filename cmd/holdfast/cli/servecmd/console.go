package servecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

const defaultConsoleAddress = "127.0.0.1:9470"

type consoleFlags struct {
	address          string
	allowSideEffects bool
	printConfig      bool
	config           daemon.ConfigFlags
	management       cmdutil.ManagementFlags
}

// NewConsole returns the command holdfast console.
func NewConsole(r *cmdutil.Runtime) *cobra.Command {
	var f consoleFlags
	cmd := &cobra.Command{
		Use:   "console [Q…]",
		Short: "Show a broker's dead letters in your browser, and leave them where they are",
		Long: "Console finds the dead-letter and parked queues, and shows their messages in the web console. It\n" +
			"works on a temporary copy, which it deletes when it ends. It removes a message from these queues only\n" +
			"if you replay or discard it, after a preview.\n\n" +
			"A discard cannot be undone, and a replay ends with the console. A replay cannot tell equal messages apart, and\n" +
			"has no trial on a queue in which browsing counts as a delivery.\n\n" +
			"Without a name it finds the queues itself. On RabbitMQ it asks the management API.\n" +
			"On RocketMQ, name each queue, or its dead-letter queue.\n\n" +
			"It admits only you, and on Linux also root and the group holdfast, unless you pass --all-local-users.\n" +
			"On macOS, Windows and WSL, its link signs a browser in once, and holdfast login URL prints another.\n" +
			"On any address but localhost, it needs a way to sign in, as serve does: see docs/run/access.md.",
		Example: "  holdfast console\n  holdfast console orders invoices.dlq\n  holdfast console --print-config > serve.yaml",
		Args: func(_ *cobra.Command, names []string) error {
			if slices.ContainsFunc(names, func(name string) bool { return name == "" || strings.Contains(name, "://") }) {
				return errors.New("console takes names of queues: put the broker's URL into HOLDFAST_BROKER or --broker")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, names []string) error { return f.run(cmd.Context(), r, names) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.address, "listen", "", "serve on this `ADDRESS`; default "+defaultConsoleAddress+", or a free port")
	flags.BoolVar(&f.allowSideEffects, "allow-side-effects", false, "read each queue once even if that has side effects, such as counting as a delivery")
	flags.BoolVar(&f.printConfig, "print-config", false, "print a file with which holdfast serve keeps these messages for good, then exit")
	f.config.AddAllLocalUsers(cmd)
	f.config.AddFile(cmd)
	flags.Lookup("config").Usage = "serve's YAML `FILE`, for sign-in and hidden values; its store is not used; default $HOLDFAST_CONFIG"
	f.management.AddURL(cmd)
	return cmd
}

// run shows the failed messages of the named queues. It is a serve that only watches, with its databases in a temporary
// folder.
func (f *consoleFlags) run(ctx context.Context, r *cmdutil.Runtime, names []string) (err error) {
	if err := checkBrokerIsGiven(r); err != nil && !f.config.IsSet(r) { // a file may name the broker instead
		return err
	}
	folder, err := newCopyFolder(os.TempDir())
	if err != nil {
		return fmt.Errorf("cannot make a temporary copy: %w: set TMPDIR to a folder that you may write to", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder)) }()
	service, err := f.load(r, folder)
	if err != nil {
		return err
	}
	defer service.Close()
	logger := slog.New(slog.NewTextHandler(r.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	service.Config.MakeTemporary(app.TemporaryConfig{Folder: folder, Names: names, AcceptCharge: f.allowSideEffects, Logger: logger})
	site, err := service.TemporarySite(ctx, func(b *app.ServedBroker) app.BrokerMonitorConfig {
		sources := app.GatherConfig{Broker: b.Config, Management: b.Management, VHost: app.VHostOf(b.Config.URL), Open: service.OpenBroker, Surveys: &app.SurveyMemo{}}
		return app.BrokerMonitorConfig{Every: defaultServeEvery, Timeout: defaultServeEvery, Examine: newGatherFunc(sources, b.Surveyed)}
	})
	if err != nil {
		return err
	}
	if f.printConfig {
		text := service.Config.Console.ServeConfig()
		return printTextOrJSON(r, "config", strings.TrimSpace(text))
	}
	return f.serve(ctx, r, site, logger)
}

func printTextOrJSON(r *cmdutil.Runtime, name, value string) error {
	if r.JSON() {
		return r.EmitJSON(map[string]string{"type": "console", name: value})
	}
	_, err := fmt.Fprintln(r.Stdout, value)
	return err
}

// load reads serve's configuration. It refuses an address that other machines can reach, unless the console has a login.
func (f *consoleFlags) load(r *cmdutil.Runtime, folder string) (*app.StoreService, error) {
	// Without a database in its place, that of the file or of a variable would be checked, although it is not used.
	service, err := f.config.Load(r, cmdutil.StoreFlags{URL: app.SQLiteURL(filepath.Join(folder, "unused.db"))}, f.management.URL)
	if err != nil {
		return nil, err
	}
	host, _, err := net.SplitHostPort(cmp.Or(f.address, defaultConsoleAddress))
	if err != nil {
		return nil, cmdutil.Usagef("--listen must be an address with a port, such as %s", defaultConsoleAddress)
	}
	hasLogin := service.Config.Console.Access.Guarded()
	if !address.Loopback(host) && !hasLogin {
		return nil, cmdutil.Usagef("other machines could reach the console, and it has no login. Configure console.tokens, console.oidc or "+
			"console.proxy in a --config file (see docs/run/access.md), or pass --listen %s", defaultConsoleAddress)
	}
	return service, nil
}

// serve runs the site and its web console until ctx ends.
func (f *consoleFlags) serve(ctx context.Context, r *cmdutil.Runtime, site *app.Site, logger *slog.Logger) error {
	key := ownerkey.New(ownerkey.Folder(r.Getenv))
	defer key.Withdraw()
	pages, err := site.Console(ctx, r.LocalUserName(), key)
	if err != nil {
		return err
	}
	web, err := daemon.StartServer("--listen", "the console", cmp.Or(f.address, defaultConsoleAddress), pages, logger)
	if err != nil && f.address == "" { // the default port may be taken, so let the system choose one
		web, err = daemon.StartServer("--listen", "the console", "127.0.0.1:0", pages, logger)
	}
	if err != nil {
		return err
	}
	defer web.Stop()
	r.Notef("found %s for failed messages; all messages stay where they are. Open this address, and press Ctrl-C when you are done:",
		textfmt.Amount(int64(len(site.Copy().Status().Queues)), "queue"))
	if err := printAddress(r, web.URL, ownerLink(key, &site.Service.Config.Console.Access, web, logger)); err != nil {
		return err
	}
	return site.Run(ctx)
}

// printAddress prints what to open in a browser. link is empty if the console's URL will do.
func printAddress(r *cmdutil.Runtime, url, link string) error {
	switch {
	case link == "":
		return printTextOrJSON(r, "url", url)
	case r.JSON():
		return r.EmitJSON(map[string]string{"type": "console", "url": url, "sign_in_url": link})
	}
	_, err := fmt.Fprintln(r.Stdout, link)
	r.Notef("%s", anotherLinkHint(url))
	return err
}
