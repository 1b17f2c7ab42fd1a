// Package demorun is what holdfast demo and cmd/demo share. It must not import cmdutil or app, which compile every driver.
package demorun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app/embedded"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/simulation/demo"
)

// Env is what the demo needs to know of its program.
type Env struct {
	Stdout, Stderr io.Writer
	StdoutTerminal bool
	Width          int
	JSON           bool   // as with --json
	User           string // of the console

	// DemoCommand and HoldfastCommand begin the suggested command lines.
	DemoCommand, HoldfastCommand string
}

// UsageError is a mistake in the command line.
type UsageError struct{ error }

// Flags are those of the demo.
type Flags struct {
	set    *pflag.FlagSet
	orders int
	dir    string
	json   bool
	keep   bool
}

// AddFlags defines the demo's flags in a set.
func AddFlags(flags *pflag.FlagSet) *Flags {
	f := &Flags{set: flags}
	flags.IntVar(&f.orders, "orders", 0, fmt.Sprintf("send `N` orders: 1 to %d; default %d, or the number of an earlier run in --dir", demo.MaxOrders, demo.DefaultOrders))
	flags.StringVar(&f.dir, "dir", "", "keep everything in this `FOLDER`, and continue an earlier run in it; default a temporary one")
	flags.BoolVar(&f.json, "json", false, "print one object at the end and nothing else")
	flags.BoolVar(&f.keep, "keep", false, "stay running after the end, until Ctrl-C, so that you can open the console and try the other commands")
	return f
}

// Run runs the demo, once the flags are parsed.
func (f *Flags) Run(ctx context.Context, env Env) (err error) {
	if f.set.Changed("orders") && (f.orders < 1 || f.orders > demo.MaxOrders) {
		return &UsageError{fmt.Errorf("--orders must be 1 to %d, not %d", demo.MaxOrders, f.orders)}
	}
	f.json = f.json || env.JSON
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
	db, err := demo.OpenStore(ctx, dir)
	if err != nil {
		return err
	}
	defer db.Close()
	show := &demoRun{Env: env, flags: f, dir: dir}
	if f.keep {
		if err := demo.StageHour(ctx, db, stage); err != nil {
			return err
		}
		url, stop, err := startConsole(env.User, stage, failures.New(db))
		if err != nil {
			return err
		}
		defer stop()
		show.console = url
		show.queuePage = url + incident.Source{Broker: demo.BrokerName, Queue: stage.Queue()}.Link()
	}
	play, err := demo.New(stage, show.config(failures.New(db)))
	if err != nil {
		return &UsageError{err}
	}
	defer func() { err = errors.Join(err, play.Close()) }()
	return show.run(ctx, play)
}

func startConsole(user string, stage *demo.Embedded, store *failures.Store) (url string, stop func(), err error) {
	pages, err := console.Handler(console.Config{
		Store: store, Name: "demo", Access: console.Access{Local: user},
		Brokers: []console.Broker{demo.ConsoleBroker(stage)},
	})
	if err != nil {
		return "", nil, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, fmt.Errorf("the console: %w", err)
	}
	server := &http.Server{Handler: pages, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // it reports the Close
	stop = func() {
		_ = server.Close()
		serving.Wait()
	}
	return "http://" + listener.Addr().String() + "/", stop, nil
}

// makeDir makes the folder, and says how to remove it if it is a temporary one.
func (f *Flags) makeDir() (dir string, remove func(), err error) {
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

func (f *Flags) openBroker(ctx context.Context, dir string) (*demo.Embedded, error) {
	listen := ""
	if f.keep {
		listen = "127.0.0.1:0"
	}
	stage, err := demo.OpenEmbedded(ctx, dir, listen)
	if errors.Is(err, embedded.ErrInUse) {
		return nil, &UsageError{err}
	}
	return stage, err
}
