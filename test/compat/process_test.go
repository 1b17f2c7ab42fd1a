package compat

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const patience = 2 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

func write(t *testing.T, file, text string) {
	t.Helper()
	must(t, os.WriteFile(file, []byte(text), 0o600))
}

// tool runs go or git with the caller's environment, and returns its standard output.
func tool(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stderr = dir, &log
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &log)
	}
	return string(out)
}

// process is a program in an empty folder. It inherits only PATH, so it finds none of the developer's servers.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
}

func start(t *testing.T, env []string, program string, args ...string) *process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	dir := t.TempDir()
	p := &process{t: t, cmd: exec.CommandContext(ctx, program, args...), log: filepath.Join(dir, "log"), ended: make(chan struct{})}
	t.Cleanup(cancel)
	log, err := os.Create(p.log)
	must(t, err)
	defer log.Close()
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = dir, log, log
	p.cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir}, env...)
	must(t, p.cmd.Start())
	go func() {
		defer close(p.ended)
		_ = p.cmd.Wait() // wait reports the exit code
	}()
	t.Cleanup(func() { <-p.ended })
	return p
}

func (p *process) output() string { return read(p.t, p.log) }

func (p *process) wait() (exitCode int) {
	<-p.ended
	return p.cmd.ProcessState.ExitCode()
}

// exits waits for the end, checks the exit code and the output, and returns the output.
func (p *process) exits(code int, says ...string) string {
	p.t.Helper()
	if got := p.wait(); got != code {
		p.t.Fatalf("%s: exit code %d, want %d\n%s", p.cmd, got, code, p.output())
	}
	for _, text := range says {
		if !strings.Contains(p.output(), text) {
			p.t.Errorf("%s does not say %q:\n%s", p.cmd, text, p.output())
		}
	}
	return p.output()
}

func (p *process) stop(says ...string) {
	p.t.Helper()
	must(p.t, p.cmd.Process.Signal(os.Interrupt))
	p.exits(0, says...)
}

// await fails at once if the process ends first.
func (p *process) await(what string, ok func() bool) {
	p.t.Helper()
	testenv.Eventually(p.t, 2*patience, what, func() bool {
		select {
		case <-p.ended:
			p.t.Fatalf("%s ended before %s:\n%s", p.cmd, what, p.output())
		default:
		}
		return ok()
	})
}
