package democmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/app/embedded"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/simulation/demo"
)

type demoFlags struct {
	orders int
	dir    string
	json   bool
	keep   bool
}

// NewDemo returns the command holdfast demo.
func NewDemo(r *cmdutil.Runtime) *cobra.Command {
	var f demoFlags
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Watch Holdfast handle failing orders, on a broker inside this process; nothing to install",
		Long: "Demo starts a NATS JetStream server inside this process, sends a few hundred orders to a sample\n" +
			"service, and shows what becomes of them. Some fail twice, some are malformed, and billing is down\n" +
			"for some seconds. Some hit a bug, and end up in the failure store. A plan to replay them stops by\n" +
			"itself while the bug is still there, and completes once it is fixed.\n\n" +
			"It ends with the counters. Exit code 0 means that they balance and no order was lost. If you kill\n" +
			"the demo and start it again with the same --dir, it continues.",
		Example: "  holdfast demo\n  holdfast demo --keep\n  holdfast demo --json --dir /tmp/shop",
		Args:    cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.json = f.json || r.JSON()
			if err := f.check(cmd); err != nil {
				return err
			}
			return f.run(cmd.Context(), r)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&f.orders, "orders", 0, fmt.Sprintf("send `N` orders: 1 to %d; default %d, or the number of an earlier run in --dir", demo.MaxOrders, demo.DefaultOrders))
	flags.StringVar(&f.dir, "dir", "", "keep everything in this `FOLDER`, and continue an earlier run in it; default a temporary one")
	flags.BoolVar(&f.json, "json", false, "print one object at the end and nothing else")
	flags.BoolVar(&f.keep, "keep", false, "stay running after the end, until Ctrl-C, so that you can open the console and try the other commands")
	return cmd
}

func (f *demoFlags) check(cmd *cobra.Command) error {
	flags := cmd.Flags()
	for _, name := range []string{"broker", "namespace"} {
		if flags.Changed(name) {
			return cmdutil.Usagef("demo brings its own broker: leave --%s out", name)
		}
	}
	if flags.Changed("orders") && (f.orders < 1 || f.orders > demo.MaxOrders) {
		return cmdutil.Usagef("--orders must be 1 to %d, not %d", demo.MaxOrders, f.orders)
	}
	return nil
}

func (f *demoFlags) run(ctx context.Context, r *cmdutil.Runtime) (err error) {
	dir, remove, err := f.makeDir()
	if err != nil {
		return err
	}
	defer remove()
	stage, err := f.openBroker(ctx, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stage.Close()) }()
	// The broker has locked the folder, so no other demo uses this store.
	db, err := app.OpenStore(ctx, app.StoreConfig{URL: demo.StoreIn(dir)})
	if err != nil {
		return err
	}
	defer db.Close()
	show := &demoRun{Runtime: r, flags: f, dir: dir}
	if f.keep {
		web, err := startConsole(r, stage, failures.New(db))
		if err != nil {
			return err
		}
		defer web.Stop()
		show.console = web.URL
	}
	play, err := demo.New(stage, show.config(failures.New(db)))
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	defer func() { err = errors.Join(err, play.Close()) }()
	return show.run(ctx, play)
}

func startConsole(r *cmdutil.Runtime, stage *demo.Embedded, store *failures.Store) (*daemon.Server, error) {
	pages, err := console.Handler(console.Config{
		Store: store, Name: "demo", Access: console.Access{Local: r.LocalUserName()},
		Brokers: []console.Broker{demo.ConsoleBroker(stage)},
	})
	if err != nil {
		return nil, err
	}
	return daemon.StartServer("the console", "the console", "127.0.0.1:0", pages, slog.New(slog.DiscardHandler))
}

// makeDir makes the folder, and says how to remove it if it is a temporary one.
func (f *demoFlags) makeDir() (dir string, remove func(), err error) {
	if f.dir != "" {
		// Absolute, since it is printed for terminals in other directories.
		if dir, err = filepath.Abs(f.dir); err != nil {
			return "", nil, err
		}
		return dir, func() {}, os.MkdirAll(dir, 0o700)
	}
	dir, err = os.MkdirTemp("", "holdfast-demo-")
	return dir, func() { _ = os.RemoveAll(dir) }, err
}

func (f *demoFlags) openBroker(ctx context.Context, dir string) (*demo.Embedded, error) {
	listen := ""
	if f.keep {
		listen = "127.0.0.1:0"
	}
	stage, err := demo.OpenEmbedded(ctx, dir, listen)
	if errors.Is(err, embedded.ErrInUse) {
		return nil, cmdutil.AsUsage(err)
	}
	return stage, err
}
