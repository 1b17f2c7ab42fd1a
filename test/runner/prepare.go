package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// prepare installs and compiles before any test runs. A compiler takes every core, and would starve the servers.
func prepare(ctx context.Context, chosen []part) error {
	var needs []string
	var steps []step
	for _, p := range chosen {
		needs, steps = append(needs, p.needs...), append(steps, p.steps...)
	}
	slices.Sort(needs)
	fmt.Println("Installing what is missing, and compiling. The first time, this takes several minutes.")
	installed := make(chan error)
	go func() { installed <- install(ctx, slices.Compact(needs)) }()
	err := compile(ctx, steps)
	return errors.Join(err, <-installed)
}

// install provides what this machine can have. The tests record what is still missing.
func install(ctx context.Context, needs []string) error {
	if len(needs) == 0 {
		return nil
	}
	cmd := command(ctx, nil, "scripts/setup", needs...)
	// sudo needs the terminal's process group, and a Ctrl-C reaches it there.
	cmd.SysProcAttr, cmd.Cancel = nil, func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("scripts/setup: %w", err)
	}
	return nil
}

// compile fills Go's cache with the packages of the steps, and with the programs that tests start.
func compile(ctx context.Context, steps []step) error {
	type build struct {
		dir  string
		race bool
	}
	packages := map[build][]string{}
	for _, s := range steps {
		if s.script != "" {
			continue
		}
		list, err := s.listPackages(ctx)
		if err != nil {
			return err
		}
		b := build{s.dir, s.wantsRace() && hasCgo(ctx)}
		packages[b] = append(packages[b], list...)
	}
	for b, list := range packages {
		args := []string{"list", "-export", "-test"}
		if b.race {
			args = append(args, raceFlags...)
		}
		cmd := command(ctx, nil, "go", append(args, list...)...)
		var stderr strings.Builder
		cmd.Dir, cmd.Stderr = b.dir, &stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%scompiling the tests: %w", &stderr, err)
		}
	}
	for _, tool := range []string{"holdfast", "nats-server"} {
		if _, err := output(command(ctx, nil, "go", "tool", "-n", tool)); err != nil {
			return err
		}
	}
	return nil
}
