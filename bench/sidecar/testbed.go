package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/bench/host"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// testbed has what all runs share.
type testbed struct {
	services string // the folder of the Python programs
	result   string // the file for the handler's rate
	env      []string
}

// newTestbed installs the Python libraries. It builds the command into dir, unless one is given.
func newTestbed(ctx context.Context, dir, command string) (*testbed, error) {
	var err error
	output := func(args ...string) string {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "HOLDFAST_LIBRARIES=bench/sidecar/services")
		cmd.Stderr = os.Stderr
		out, failure := cmd.Output()
		err = errors.Join(err, failure)
		return strings.TrimSpace(string(out))
	}
	if command == "" {
		command = filepath.Join(dir, "holdfast")
		output("go", "build", "-o", command, "./cmd/holdfast")
	}
	output("scripts/libraries")
	b := &testbed{services: output("scripts/libraries", "where", "python"), result: filepath.Join(dir, "rate")}
	command, commandErr := filepath.Abs(command)
	self, selfErr := os.Executable()
	b.env = []string{
		"PATH=" + os.Getenv("PATH"), "HOLDFAST=" + command, "BENCHMARK=" + self, "QUEUE=" + queue, "RESULT=" + b.result,
		"HOLDFAST_MANAGEMENT=" + host.Setting(host.Management),
		"PYTHONUNBUFFERED=1", // as in many containers; print then writes a verdict in two pieces
	}
	return b, errors.Join(err, commandErr, selfErr)
}

// measure returns the messages per second of one run.
func (b *testbed) measure(ctx context.Context, v variant, messages int) (rate float64, err error) {
	address, drop, err := host.CreateVirtualHost()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, drop()) }()
	port, err := freePort()
	if err != nil {
		return 0, err
	}
	var processes sync.WaitGroup
	defer processes.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	start := func(command string) {
		cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+command)
		cmd.Env = append([]string{"AMQP_URL=" + address, "PORT=" + port, "ENDPOINT=http://127.0.0.1:" + port, "MESSAGES=" + strconv.Itoa(messages)}, b.env...)
		cmd.Dir = b.services
		cmd.WaitDelay = 10 * time.Second
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
		processes.Go(func() {
			out, err := cmd.CombinedOutput()
			cancel(errors.Join(fmt.Errorf("%s has ended early: %s", command, out), err))
		})
	}
	if v.server != "" {
		start(v.server)
	}
	if err := fill(ctx, address, v, messages); err != nil {
		return 0, err
	}
	if err := await(ctx, func() bool { return v.server == "" || listens(port) }); err != nil {
		return 0, err
	}
	start(v.consumer)
	return b.awaitRate(ctx)
}

func (b *testbed) awaitRate(ctx context.Context) (float64, error) {
	var text []byte
	err := await(ctx, func() bool {
		text, _ = os.ReadFile(b.result) // it is not there yet
		return bytes.HasSuffix(text, []byte("\n"))
	})
	if err != nil {
		return 0, err
	}
	rate, err := strconv.ParseFloat(strings.TrimSpace(string(text)), 64)
	return rate, errors.Join(err, os.Remove(b.result))
}

func await(ctx context.Context, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for !done() {
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return nil
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port), l.Close()
}

func listens(port string) bool {
	conn, err := net.Dial("tcp", "127.0.0.1:"+port)
	return err == nil && conn.Close() == nil
}
