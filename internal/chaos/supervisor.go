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

// stopTime is how long a child may take to stop gracefully.
const stopTime = time.Minute

// child keeps one process running, as an orchestrator would. The process stops when its stdin
// ends, so it does not outlive a run that is killed. Call its methods from one goroutine.
type child struct {
	name    string
	command func() *exec.Cmd
	hear    func(line []byte) // of its stdout
	fail    func(error)       // it has ended without a reason, and is not started again

	orders chan func(*process) (again bool)
	gone   chan struct{}
}

func (c *child) start() *child {
	c.orders, c.gone = make(chan func(*process) bool), make(chan struct{})
	go func() {
		defer close(c.gone)
		for c.live() {
		}
	}()
	return c
}

// live runs one process, and reports whether another should follow.
func (c *child) live() (again bool) {
	p, err := launch(c.command(), c.hear)
	if err != nil {
		c.fail(fmt.Errorf("%s cannot start: %w", c.name, err))
		return false
	}
	select {
	case obey := <-c.orders:
		return obey(p)
	case <-p.ended:
	}
	if p.cmd.ProcessState.ExitCode() != crashCode {
		c.fail(fmt.Errorf("%s has ended by itself: %v", c.name, p))
		return false
	}
	return true
}

// end returns when the process has ended, and all its lines were heard.
func (c *child) end(gracefully, again bool) {
	done := make(chan struct{})
	obey := func(p *process) bool {
		defer close(done)
		if !gracefully {
			p.kill()
		} else if err := p.stop(); err != nil {
			c.fail(fmt.Errorf("%s: %w", c.name, err))
		}
		return again
	}
	select {
	case c.orders <- obey:
		<-done
	case <-c.gone:
	}
}

func (c *child) killAndStart() { c.end(false, true) }
func (c *child) stopAndStart() { c.end(true, true) }
func (c *child) kill()         { c.end(false, false) }

type process struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr tail
	ended  chan struct{}
}

func launch(cmd *exec.Cmd, hear func([]byte)) (*process, error) {
	p := &process{cmd: cmd, ended: make(chan struct{})}
	cmd.Stderr = &p.stderr
	ownGroup(cmd)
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
			hear(lines.Bytes())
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
	case <-time.After(stopTime):
		p.kill()
		return fmt.Errorf("it did not stop within %v", stopTime)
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

// tail keeps the end of what is written to it.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-4096):]
	return len(b), nil
}
