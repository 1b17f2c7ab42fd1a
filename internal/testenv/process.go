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

// Process is a second process of the test binary, which the test can kill. The package's TestMain reads from the
// environment what that process should do.
type Process struct {
	t           testing.TB
	lineTimeout time.Duration // how long Line waits
	cmd         *exec.Cmd
	input       io.Closer
	lines       chan string // its stdout; closed at the end of that
	stderr      bytes.Buffer
}

// StartSelf starts the test binary with additional environment variables. The process is killed when the test ends.
func StartSelf(t testing.TB, lineTimeout time.Duration, env ...string) *Process {
	t.Helper()
	p := &Process{t: t, lineTimeout: lineTimeout, cmd: exec.Command(os.Args[0]), lines: make(chan string, 1<<16)}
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

// Line returns the next line that the process prints. It fails the test if none comes.
func (p *Process) Line() string {
	p.t.Helper()
	select {
	case line, ok := <-p.lines:
		if !ok {
			p.t.Fatalf("it ended: %v\n%s", p.cmd.Wait(), &p.stderr)
		}
		return line
	case <-time.After(p.lineTimeout):
		p.t.Fatalf("it prints nothing for %v", p.lineTimeout)
		return ""
	}
}

// CloseInput ends its standard input.
func (p *Process) CloseInput() { _ = p.input.Close() } // it may be closed already

// End closes the process's input, and fails the test unless it then exits without an error. It returns the lines that
// have not been read.
func (p *Process) End() []string {
	p.t.Helper()
	p.CloseInput()
	rest, err := p.wait()
	if err != nil {
		p.t.Fatalf("it ended with %v\n%s", err, &p.stderr)
	}
	return rest
}

// Kill ends the process with SIGKILL, and returns the lines that have not been read. It fails the test if the process
// had already exited by itself. After End or Kill, it does nothing.
func (p *Process) Kill() []string {
	p.t.Helper()
	if p.cmd.ProcessState != nil {
		return nil
	}
	_ = p.cmd.Process.Kill() // the check below notices a process that had already exited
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
