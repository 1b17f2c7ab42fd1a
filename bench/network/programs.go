package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/bench/host"
)

// programs builds and installs what the cases run as processes, each at its first use.
type programs struct {
	dir      string
	holdfast func() (string, error) // the command
	python   func() (string, error) // the folder of the Python programs
	install  func(services, language string) (folder string, err error)
	deadline *time.Timer // of the current case, which does not pay for a build
}

func newPrograms(ctx context.Context, dir string) *programs {
	p := &programs{dir: dir}
	inRoot := func(args ...string) (string, error) {
		p.deadline.Stop()
		defer p.deadline.Reset(*timeout)
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = "../.."
		return output(cmd)
	}
	p.holdfast = sync.OnceValues(func() (string, error) {
		if *prebuilt != "" {
			return *prebuilt, nil
		}
		file := filepath.Join(dir, "holdfast")
		_, err := inRoot("go", "build", "-o", file, "./cmd/holdfast")
		return file, err
	})
	p.install = func(services, language string) (string, error) {
		if _, err := inRoot("env", "HOLDFAST_LIBRARIES="+services, "scripts/libraries"); err != nil {
			return "", err
		}
		return inRoot("env", "HOLDFAST_LIBRARIES="+services, "scripts/libraries", "where", language)
	}
	p.python = sync.OnceValues(func() (string, error) { return p.install("bench/sidecar/services", "python") })
	return p
}

// process inherits no settings, and gets SIGTERM when ctx ends.
func process(ctx context.Context, dir string, env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOLDFAST_MANAGEMENT=" + host.Setting(host.Management)}, env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 2 * time.Second
	return cmd
}

func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s%s", strings.Join(cmd.Args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
