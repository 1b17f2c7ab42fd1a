package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// These follow Kubernetes, except that a restart never backs off.
const (
	restartDelay = 500 * time.Millisecond
	stopGrace    = 30 * time.Second
)

// A program is how to run a consumer.
type program struct {
	dir        string
	args, env  []string
	log        *os.File
	dependency http.Handler // what its handlers call; $LEDGER in args is the URL
	exits      atomic.Int64 // how often a process ended by itself
}

// A supervisor keeps one process of a program alive.
type supervisor struct {
	working atomic.Bool // the present process has called a handler
	kills   chan struct{}
	cancel  context.CancelFunc
	ended   chan struct{}
}

// start runs the program until stop is called. If ctx ends first, the process is killed.
func (p *program) start(ctx context.Context) *supervisor {
	wanted, cancel := context.WithCancel(ctx)
	in := &supervisor{kills: make(chan struct{}), cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(in.ended)
		for {
			err := p.runOnce(ctx, wanted, in)
			in.working.Store(false)
			_, _ = fmt.Fprintln(p.log, time.Now().Format("15:04:05.000"), "supervisor: the process ended:", err)
			if sleep(wanted, restartDelay) != nil {
				return
			}
		}
	}()
	return in
}

func (p *program) runOnce(ctx, wanted context.Context, in *supervisor) error {
	// Each process has its own ledger endpoint. It closes with the process, so that no orphaned child finishes
	// a call.
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in.working.Store(true)
		p.dependency.ServeHTTP(w, r)
	}))
	defer endpoint.Close()
	defer endpoint.CloseClientConnections()

	cmd := exec.CommandContext(wanted, p.args[0])
	for _, arg := range p.args[1:] {
		cmd.Args = append(cmd.Args, strings.ReplaceAll(arg, "$LEDGER", endpoint.URL))
	}
	cmd.Dir = p.dir
	cmd.Stdout = p.log
	cmd.Stderr = p.log
	cmd.Env = append(append(os.Environ(), p.env...), "LEDGER="+endpoint.URL)
	// Linux shares the CPU between sessions, so a consumer with many busy processes does not starve the one beside it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopGrace
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	killGroup := func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	select {
	case err := <-exited:
		killGroup()
		if wanted.Err() == nil {
			p.exits.Add(1)
		}
		return err
	case <-in.kills:
	case <-ctx.Done():
	}
	killGroup()
	return <-exited
}

// kill sends SIGKILL to the process and its children. Another process follows.
func (in *supervisor) kill() {
	select {
	case in.kills <- struct{}{}:
		in.working.Store(false)
	case <-in.ended:
	}
}

// stop sends SIGTERM, and SIGKILL after the grace period.
func (in *supervisor) stop() {
	in.cancel()
	<-in.ended
}
