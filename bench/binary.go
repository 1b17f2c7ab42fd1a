package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

const (
	module  = "github.com/holdfast-mq/holdfast"
	command = module + "/cmd/holdfast"

	// startCount is how often a program is started.
	startCount = 20

	// idleProgram does nothing, so it shows the startup cost of the operating system and the runtime.
	idleProgram = "package main\n\nfunc main() {}\n"
)

// measureBinary builds the command in both ways, and starts it in turn with a
// program that does nothing.
func measureBinary(ctx context.Context) ([]figure.Row, error) {
	logf("binary: two builds, %d starts", startCount)
	dir, err := os.MkdirTemp("", "holdfast-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	source := filepath.Join(dir, "idle.go")
	if err := os.WriteFile(source, []byte(idleProgram), 0o600); err != nil {
		return nil, err
	}
	whole, stripped, nothing := filepath.Join(dir, "whole"), filepath.Join(dir, "stripped"), filepath.Join(dir, "nothing")
	for _, args := range [][]string{{"-o", whole, command}, {"-ldflags", "-s -w", "-o", stripped, command}, {"-o", nothing, source}} {
		build := exec.CommandContext(ctx, "go", append([]string{"build"}, args...)...)
		build.Stderr = os.Stderr
		if err := build.Run(); err != nil {
			return nil, fmt.Errorf("binary: go build: %w", err)
		}
	}
	size, err := compareSizes(stripped, whole)
	if err != nil {
		return nil, err
	}
	start, err := compareStarts(ctx, whole, nothing)
	if err != nil {
		return nil, err
	}
	return []figure.Row{size, start}, nil
}

func compareSizes(stripped, whole string) (figure.Row, error) {
	var sizes [2]float64
	for i, file := range []string{stripped, whole} {
		info, err := os.Stat(file)
		if err != nil {
			return figure.Row{}, err
		}
		sizes[i] = float64(info.Size()) / 1e6
	}
	return figure.Once("size without symbols / with symbols", "MB", sizes[0], sizes[1]), nil
}

// compareStarts measures wall time, with the start of the process.
func compareStarts(ctx context.Context, ours, idle string) (figure.Row, error) {
	var times [2][]result
	for range startCount {
		for i, args := range [][]string{{ours, "version"}, {idle}} {
			began := time.Now()
			if err := exec.CommandContext(ctx, args[0], args[1:]...).Run(); err != nil {
				return figure.Row{}, err
			}
			times[i] = append(times[i], result{wall: float64(time.Since(began).Microseconds()) / 1000})
		}
	}
	return figure.CompareBy("start of holdfast version / a program that does nothing", "ms", times[0], times[1], result.byWall), nil
}
