// Package demorun has the flags and the output of the demo, which runs a sample shop whose orders fail in several ways.
// Start with [Flags.Run].
//
// holdfast demo and the small program cmd/holdfast/demo share this package. That program should compile quickly, so this package
// must not import cmdutil or app, which bring in the driver of every broker.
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
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/demo"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/embedded"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Env is what the demo needs to know of its program.
type Env struct {
	Stdout, Stderr io.Writer
	StdoutTerminal bool
	Width          int    // of the terminal
	JSON           bool   // has the same effect as --json
	User           string // the name under which the web console records its user's actions

	// DemoCommand and HoldfastCommand begin the suggested command lines.
	DemoCommand, HoldfastCommand string
}

// UsageError is a mistake in the command line.
type UsageError struct{ error }

// Flags are the demo's command-line flags.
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
	dir, cleanUp, err := f.makeDir()
	if err != nil {
		return err
	}
	defer cleanUp()
	demoBroker, err := f.openBroker(ctx, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, demoBroker.Close()) }()
	// The broker has locked the folder, so no other demo uses this store.
	db, err := demo.OpenStore(ctx, dir)
	if err != nil {
		return err
	}
	defer db.Close()
	run := &demoRun{Env: env, flags: f, dir: dir}
	var running atomic.Pointer[demo.Demo] // the demo needs the console's URL, so the console starts first
	if f.keep {
		// The demo takes only seconds, so invent an hour of earlier counts for the console's charts.
		if err := demo.StageHour(ctx, db, demoBroker); err != nil {
			return err
		}
		url, stop, err := startConsole(env.User, demoBroker, failures.New(db), &running)
		if err != nil {
			return err
		}
		defer stop()
		run.consoleURL = url
		run.queuePageURL = url + incident.Source{Broker: demo.BrokerName, Queue: demoBroker.Queue()}.Link()
	}
	scenario, err := demo.New(demoBroker, run.config(failures.New(db)))
	if err != nil {
		return &UsageError{err}
	}
	defer func() { err = errors.Join(err, scenario.Close()) }()
	running.Store(scenario)
	return run.run(ctx, scenario)
}

// startConsole serves the web console on a free port of this machine, until stop is called.
func startConsole(user string, demoBroker *demo.Embedded, store *failures.Store, running *atomic.Pointer[demo.Demo]) (url string, stop func(), err error) {
	pages, err := console.Handler(console.Config{
		Store: store, Name: "demo", Access: console.Access{Local: user, AllLocalUsers: true}, // its messages are made up
		Brokers: []console.Broker{demo.ConsoleBroker(demoBroker)},
		PollQueues: func(ctx context.Context, maxAge time.Duration) {
			if scenario := running.Load(); scenario != nil {
				scenario.PollQueues(ctx, maxAge)
			}
		},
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
	serving.Go(func() { _ = server.Serve(listener) }) // Serve returns an error when stop closes the server
	stop = func() {
		_ = server.Close()
		serving.Wait()
	}
	return "http://" + listener.Addr().String() + "/", stop, nil
}

// makeDir creates the demo's folder. cleanUp deletes it if it is a temporary one.
func (f *Flags) makeDir() (dir string, cleanUp func(), err error) {
	if f.dir != "" {
		// The suggested commands contain this path, and the user may run them in another directory.
		if dir, err = filepath.Abs(f.dir); err != nil {
			return "", nil, err
		}
		return dir, func() {}, os.MkdirAll(dir, 0o700)
	}
	dir, err = os.MkdirTemp("", "holdfast-demo-")
	return dir, func() { _ = os.RemoveAll(dir) }, err
}

// openBroker starts the demo's broker inside this process. With --keep, it also listens on a local port.
func (f *Flags) openBroker(ctx context.Context, dir string) (*demo.Embedded, error) {
	listen := ""
	if f.keep {
		listen = "127.0.0.1:0"
	}
	demoBroker, err := demo.OpenEmbedded(ctx, dir, listen)
	if errors.Is(err, embedded.ErrInUse) {
		return nil, &UsageError{err}
	}
	return demoBroker, err
}
