package chaos

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"
)

// stopTimeout is how long a child may take to stop gracefully.
const stopTimeout = time.Minute

// supervisor keeps one process running, as an orchestrator would. The process stops when its stdin
// ends, so it does not outlive a run that is killed. Call its methods from one goroutine.
type supervisor struct {
	name    string
	command func() *exec.Cmd
	onLine  func(line []byte) // of its stdout
	fail    func(error)       // it has ended without a reason, and is not started again

	requests chan func(*process) (again bool)
	done     chan struct{}
}

func (c *supervisor) start() *supervisor {
	c.requests, c.done = make(chan func(*process) bool), make(chan struct{})
	go func() {
		defer close(c.done)
		for c.runOnce() {
		}
	}()
	return c
}

// runOnce runs one process, and reports whether another should follow.
func (c *supervisor) runOnce() (again bool) {
	p, err := startProcess(c.command(), c.onLine)
	if err != nil {
		c.fail(fmt.Errorf("%s cannot start: %w", c.name, err))
		return false
	}
	select {
	case request := <-c.requests:
		return request(p)
	case <-p.ended:
	}
	if p.cmd.ProcessState.ExitCode() != crashCode {
		c.fail(fmt.Errorf("%s has ended by itself: %v", c.name, p))
		return false
	}
	return true
}

// terminate returns when the process has ended and all its output has been read.
func (c *supervisor) terminate(gracefully, again bool) {
	done := make(chan struct{})
	request := func(p *process) bool {
		defer close(done)
		if !gracefully {
			p.kill()
		} else if err := p.stop(); err != nil {
			c.fail(fmt.Errorf("%s: %w", c.name, err))
		}
		return again
	}
	select {
	case c.requests <- request:
		<-done
	case <-c.done:
	}
}

func (c *supervisor) killAndStart() { c.terminate(false, true) }
func (c *supervisor) stopAndStart() { c.terminate(true, true) }
func (c *supervisor) kill()         { c.terminate(false, false) }

type process struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr tailBuffer
	ended  chan struct{}
}

func startProcess(cmd *exec.Cmd, onLine func([]byte)) (*process, error) {
	p := &process{cmd: cmd, ended: make(chan struct{})}
	cmd.Stderr = &p.stderr
	setProcessGroup(cmd)
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p.stdin = stdin
	go func() {
		defer close(p.ended)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			onLine(lines.Bytes())
		}
		_ = cmd.Wait() // its state says how it has ended
	}()
	return p, nil
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.ended
}

func (p *process) stop() error {
	_ = p.stdin.Close()
	select {
	case <-p.ended:
	case <-time.After(stopTimeout):
		p.kill()
		return fmt.Errorf("it did not stop within %v", stopTimeout)
	}
	if p.cmd.ProcessState.ExitCode() == 2 { // as after a panic
		return fmt.Errorf("it has crashed while it stopped: %v", p)
	}
	return nil
}

// String is for a process that has ended.
func (p *process) String() string {
	return fmt.Sprintf("%v: %s", p.cmd.ProcessState, strings.TrimSpace(string(p.stderr)))
}

// tailBuffer keeps the end of what is written to it.
type tailBuffer []byte

func (t *tailBuffer) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-4096):]
	return len(b), nil
}
