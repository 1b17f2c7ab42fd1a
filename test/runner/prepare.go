package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// prepare installs and compiles before any test runs: a compiler takes every core, and would starve the servers. It
// changes the parts to what can run on this machine.
func prepare(ctx context.Context, chosen []part) error {
	var needs []string
	for _, p := range chosen {
		needs = append(needs, p.needs...)
	}
	slices.Sort(needs)
	fmt.Println("Installing what is missing, and compiling. The first time, this takes several minutes.")
	var here machine
	var setUpErr error
	var installing sync.WaitGroup
	installing.Go(func() { here, setUpErr = setUpMachine(ctx, slices.Compact(needs)) })
	err := linkTests(ctx, chosen)
	if err == nil {
		err = buildTools()
	}
	installing.Wait()
	for i, p := range chosen {
		chosen[i] = here.fit(p)
	}
	return errors.Join(err, setUpErr)
}

// buildTools builds the programs that tests start, and spares each test binary from asking the go command for them.
func buildTools() error {
	var built string
	for _, pkg := range []string{module + "/cmd/holdfast", "github.com/nats-io/nats-server/v2", test2json} {
		path, err := testenv.BuildTool(pkg)
		if err != nil {
			return err
		}
		built += pkg + "=" + path + "\n"
	}
	return os.Setenv(testenv.ToolsVariable, built)
}
