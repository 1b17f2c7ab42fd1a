package testenv

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"
)

// Process is a second process of the test binary. Its TestMain reads from the environment what to do.
type Process struct {
	t        testing.TB
	patience time.Duration
	cmd      *exec.Cmd
	input    io.Closer
	lines    chan string // what it prints; closed when it has ended
	stderr   bytes.Buffer
}

// StartSelf starts the test binary with more variables. It is killed when the test ends.
func StartSelf(t testing.TB, patience time.Duration, env ...string) *Process {
	t.Helper()
	p := &Process{t: t, patience: patience, cmd: exec.Command(os.Args[0]), lines: make(chan string, 1<<16)}
	p.cmd.Env = append(os.Environ(), env...)
	p.cmd.Stderr = &p.stderr
	output, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.input, err = p.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.lines)
		for s := bufio.NewScanner(output); s.Scan(); {
			p.lines <- s.Text()
		}
	}()
	t.Cleanup(func() { p.Kill() })
	return p
}

// PID returns its process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Line returns the next line that it prints.
func (p *Process) Line() string {
	p.t.Helper()
	select {
	case line, ok := <-p.lines:
		if !ok {
			p.t.Fatalf("it ended: %v\n%s", p.cmd.Wait(), &p.stderr)
		}
		return line
	case <-time.After(p.patience):
		p.t.Fatalf("it prints nothing for %v", p.patience)
		return ""
	}
}

// CloseInput ends its standard input.
func (p *Process) CloseInput() { _ = p.input.Close() } // it may be closed already

// End closes its input, wants it to exit without an error, and returns what else it has printed.
func (p *Process) End() []string {
	p.t.Helper()
	p.CloseInput()
	rest, err := p.wait()
	if err != nil {
		p.t.Fatalf("it ended with %v\n%s", err, &p.stderr)
	}
	return rest
}

// Kill ends it with SIGKILL, and returns what else it has printed. After End or Kill, it does nothing.
func (p *Process) Kill() []string {
	p.t.Helper()
	if p.cmd.ProcessState != nil {
		return nil
	}
	_ = p.cmd.Process.Kill() // its state shows whether that came too late
	rest, err := p.wait()
	if p.cmd.ProcessState.Exited() {
		p.t.Errorf("it ended before it was killed: %v\n%s", err, &p.stderr)
	}
	return rest
}

func (p *Process) wait() (rest []string, err error) {
	for line := range p.lines {
		rest = append(rest, line)
	}
	return rest, p.cmd.Wait()
}
