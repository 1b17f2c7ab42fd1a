// Command runner is `make test` and `make test-all`. It runs the parts in parts.go, as many at once as the cores allow, and
// installs and starts only the servers that a part needs. Run it at the root of the tree.
//
//	go run ./test/runner           the parts of make test
//	go run ./test/runner -all      every test
//	go run ./test/runner NAME...   only these parts
//	go run ./test/runner -list     the parts, and what they need
//	go run ./test/runner -names    the names of the chosen parts as JSON, for a matrix in CI
//
// docs/dev/testing.md lists the environment variables.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

// maxCores bounds how many servers share one disk on a large machine.
const maxCores = 4

func main() {
	all := flag.Bool("all", false, "run every test")
	list := flag.Bool("list", false, "list the parts")
	names := flag.Bool("names", false, "print the names of the chosen parts as JSON, and run nothing")
	flag.Parse()
	if *list {
		listParts(os.Stdout)
		return
	}
	chosen, err := chooseParts(*all, flag.Args())
	switch {
	case err != nil:
	case *names:
		err = printNames(os.Stdout, chosen)
	default:
		err = runParts(chosen)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runParts(chosen []part) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	began := time.Now()
	chosen, err := withMutationTests(ctx, chosen)
	if err != nil {
		return err
	}
	if err := prepare(ctx, chosen); err != nil && ctx.Err() == nil {
		return err
	}
	fmt.Printf("Prepared in %s.\n", time.Since(began).Round(time.Second))
	cores := min(runtime.GOMAXPROCS(0), maxCores)
	pool := newServerPool(chosen)
	results := schedule(ctx, chosen, cores, func(p part) *result { return p.run(ctx, pool, os.Stdout) })
	err = pool.close(context.WithoutCancel(ctx))
	if ctx.Err() != nil {
		return errors.Join(errors.New("interrupted; the servers are stopped"), err)
	}
	return errors.Join(err, summarize(os.Stdout, results, requiredNames(chosen), time.Since(began)))
}
