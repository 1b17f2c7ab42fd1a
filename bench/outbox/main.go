package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	slog.SetDefault(slog.New(slog.NewTextHandler(io.Discard, nil))) // a relay's failures show in the figures
	o, err := readOptions(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		err = run(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench/outbox:", err)
		os.Exit(1)
	}
}

// run measures all that was asked and reports what it has, also when a part could not be measured.
func run(ctx context.Context, o options) error {
	g, err := openTestbed(ctx, o)
	if err != nil {
		return err
	}
	defer g.close()
	var rows []figure.Row
	var errs []error
	if o.wants("relay") {
		r, err := measureRelays(ctx, g)
		rows = append(rows, r...)
		errs = append(errs, err)
	}
	if o.wants("waiting") {
		r, err := measureWaiting(ctx, g)
		rows = append(rows, r...)
		errs = append(errs, err)
	}
	if o.wants("add") {
		r, err := measureAdd(ctx, g)
		rows = append(rows, r...)
		errs = append(errs, err)
	}
	if o.wants("mysql") {
		r, err := measureMySQL(ctx, g)
		rows = append(rows, r...)
		errs = append(errs, err)
	}
	return errors.Join(append(errs, figure.Report(rows))...)
}

func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
