//go:build servers && unix

package packages

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const patience = 2 * time.Minute

// language has paths within the project.
type language struct{ name, interpreter, extension, command string }

var (
	python = language{name: "python", interpreter: "venv/bin/python", extension: ".py", command: "venv/bin/holdfast"}
	node   = language{name: "node", interpreter: "../path/node", extension: ".js", command: "node_modules/.bin/holdfast"}
)

// project runs the installed programs on a virtual host of its own. All of them write to one log.
type project struct {
	language
	t       *testing.T
	dir     string
	env     []string
	log     *os.File
	channel *amqp.Channel
}

func inBothLanguages(t *testing.T, test func(*testing.T, *project)) { inBoth(t, newProject, test) }

func inBoth(t *testing.T, create func(*testing.T, language) *project, test func(*testing.T, *project)) {
	for _, l := range []language{python, node} {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			test(t, create(t, l))
		})
	}
}

func newProject(t *testing.T, l language) *project {
	return newProjectIn(t, l, "project", installScript)
}

// newSourceProject is for the tests against loss, which make test-servers runs. It installs nothing.
func newSourceProject(t *testing.T, l language) *project {
	p := newProjectIn(t, l, "source", sourceScript)
	p.env = append(p.env, "HOLDFAST_BINARY="+testenv.Command(t))
	return p
}

// newEmbeddedProject is like newSourceProject, with an embedded broker of its own.
func newEmbeddedProject(t *testing.T, l language) *project {
	p := newProjectWithoutBroker(t, l, "source", sourceScript)
	p.env = append(p.env, "HOLDFAST_BINARY="+testenv.Command(t), "HOLDFAST_BROKER=embedded:"+t.TempDir())
	return p
}

// copyPrograms copies a folder to where it finds the package, and returns the copy's path.
func (p *project) copyPrograms(source string) string {
	dir := filepath.Join(p.dir, p.t.Name())
	must(p.t, os.CopyFS(dir, os.DirFS(source)))
	p.t.Cleanup(func() { must(p.t, os.RemoveAll(dir)) })
	return dir
}

func newProjectIn(t *testing.T, l language, folder, script string) *project {
	server := testenv.Need(t, "rabbitmq4")
	p := newProjectWithoutBroker(t, l, folder, script)
	url := server.VHost(t)
	conn, err := amqp.Dial(url)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	p.env = append(p.env, "HOLDFAST_BROKER="+url, "HOLDFAST_MANAGEMENT="+server.ManagementURL)
	p.channel, err = conn.Channel()
	must(t, err)
	must(t, p.channel.Confirm(false))
	return p
}

func newProjectWithoutBroker(t *testing.T, l language, folder, script string) *project {
	prepare(t, script)
	p := &project{language: l, t: t, dir: filepath.Join(home, folder), env: []string{"PATH=" + home + "/path"}}
	var err error
	p.log, err = os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(p.output())
		}
		_ = p.log.Close()
	})
	return p
}

func (p *project) newCommand(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(p.dir, program), args...)
	cmd.Dir = p.dir
	cmd.Env = p.env
	return cmd
}

// holdfast runs the package's own command, and wants the texts in its output.
func (p *project) holdfast(line string, texts ...string) {
	p.t.Helper()
	command := func(ctx context.Context, args ...string) *exec.Cmd { return p.newCommand(ctx, p.command, args...) }
	testenv.CLI{T: p.t, Patience: patience, Command: command}.Run(testenv.ExitOK, strings.Fields(line), texts...)
}

// program is a running interpreter.
type program struct {
	*exec.Cmd
	t     *testing.T
	ended chan struct{} // closed when its binary has ended too
}

func (p *project) start(args ...string) *program {
	return p.startCommand(p.newCommand(context.Background(), p.interpreter, args...))
}

func (p *project) startCommand(cmd *exec.Cmd) *program {
	cmd.Stdout = p.log
	cmd.Stderr = io.MultiWriter(p.log) // a pipe, so Wait waits for all who have it
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(p.t, cmd.Start())
	running := &program{Cmd: cmd, t: p.t, ended: make(chan struct{})}
	go func() {
		defer close(running.ended)
		_ = cmd.Wait() // ProcessState says more
	}()
	p.t.Cleanup(func() {
		if !running.hasEnded() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may end meanwhile
			<-running.ended
		}
	})
	return running
}

func (p *program) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// bySignal is the exit code of a process that a signal has ended.
const bySignal = -1

func (p *program) wantExit(code int) {
	p.t.Helper()
	testenv.Eventually(p.t, patience, "both processes end", p.hasEnded)
	if p.ProcessState.ExitCode() != code {
		p.t.Fatalf("it has ended with %v, want %d", p.ProcessState, code)
	}
}

func (p *program) signal(s syscall.Signal) { must(p.t, p.Process.Signal(s)) }

func (p *program) stop() {
	p.t.Helper()
	p.signal(syscall.SIGTERM)
	p.wantExit(0)
}

func (p *project) output() string {
	text, err := os.ReadFile(p.log.Name())
	must(p.t, err)
	return string(text)
}

func (p *project) await(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		testenv.Eventually(p.t, patience, "the log has "+text, func() bool { return strings.Contains(p.output(), text) })
	}
}

// send also declares the queue. A body is its own id.
func (p *project) send(queue string, bodies ...string) {
	_, err := p.channel.QueueDeclare(queue, true, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	must(p.t, err)
	for _, body := range bodies {
		p.publish(queue, amqp.Publishing{MessageId: body, Body: []byte(body)})
	}
}

func (p *project) publish(queue string, m amqp.Publishing) {
	confirm, err := p.channel.PublishWithDeferredConfirm("", queue, false, false, m)
	if err != nil || !confirm.Wait() {
		p.t.Fatalf("not published: %v", err)
	}
}

func (p *project) depth(queue string) int {
	q, err := p.channel.QueueDeclarePassive(queue, true, false, false, false, nil)
	must(p.t, err)
	return q.Messages
}

func (p *project) take(queue string) (m amqp.Delivery) {
	p.t.Helper()
	testenv.Eventually(p.t, patience, queue+" has a message", func() (found bool) {
		var err error
		m, found, err = p.channel.Get(queue, true)
		must(p.t, err)
		return found
	})
	return m
}
