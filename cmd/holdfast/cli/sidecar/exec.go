package sidecar

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
)

const (
	// waitDelay is how long the output of a command is read after the command has exited or was killed. A child of the
	// command may have inherited the pipes, and keep them open.
	waitDelay = 2 * time.Second

	// maxVariableBytes is the longest value of an environment variable, in bytes. It is below Linux's limit for one
	// variable.
	maxVariableBytes = 64 << 10
)

// ExecConfig configures the command that runs for each message.
type ExecConfig struct {
	// Command is run by sh -c.
	Command string

	// Without reports whether to hide an environment variable from the command, such as the sidecar's own
	// credentials.
	Without func(name string) bool

	// Reply sends the stdout of a successful command as the reply, if the message has a reply address.
	Reply bool
}

// Exec returns a handler that runs a command for each message, whose exit code is the verdict. The command
// gets the body on stdin and the rest in HOLDFAST_* variables. On a timeout, its whole process group is
// killed.
func Exec(cfg ExecConfig) (Handler, error) {
	if strings.TrimSpace(cfg.Command) == "" {
		return nil, errNoCommand
	}
	c := &command{cfg: cfg, env: inheritedEnv(os.Environ(), cfg.Without), program: programOf(cfg.Command)}
	return c.handle, nil
}

var errNoCommand = errors.New("sidecar: the command is empty")

// command is the handler that [Exec] returns.
type command struct {
	cfg     ExecConfig
	env     []string // what the command inherits from the sidecar
	program string   // the executable that probe looks for
}

func (c *command) handle(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
	cmd := exec.CommandContext(ctx, "sh", "-c", c.cfg.Command)
	cmd.Env = append(slices.Clip(c.env), messageEnv(m)...) // concurrent calls share c.env
	for name, value := range traceOf(ctx) {
		cmd.Env = append(cmd.Env, envName(name)+"="+value)
	}
	cmd.Stdin = bytes.NewReader(m.Body)
	cmd.WaitDelay = waitDelay
	killGroupOnCancel(cmd)
	var stderr excerpt
	cmd.Stderr = &stderr
	var stdout *limitedBuffer // nil unless a reply is wanted
	if c.cfg.Reply && m.ReplyTo != "" {
		stdout = &limitedBuffer{max: maxReply}
		cmd.Stdout = stdout
	}
	runErr := cmd.Run()
	if err := c.exitOutcome(ctx, runErr, stderr.text()); err != nil {
		return nil, err
	}
	switch {
	case stdout == nil:
		return nil, nil
	case stdout.overflowed:
		return nil, errLargeReply
	default:
		return &holdfast.Reply{Body: stdout.buf.Bytes(), ContentType: m.ContentType}, nil
	}
}

// exitOutcome turns err, the result of running the command, into the handler's error. If the command could not run at
// all, the message is not to blame. It is then held, which spends no attempt, and [holdfast.Await] makes the consumer
// pause until probe succeeds.
func (c *command) exitOutcome(ctx context.Context, err error, stderr string) error {
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil && err != nil:
		return retry.outcome(withOutput(fmt.Errorf("the command was killed: %w", cancelReason(ctx)), stderr), noWait)
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		// The command succeeded, even if a child keeps its output open.
		return nil
	case !errors.As(err, &exit):
		// The shell did not start, as when it is missing, or the system has run out of memory or processes.
		return holdfast.Await(hold.outcome(err, noWait), c.probe)
	case !exit.Exited():
		bySignal := typedError{fmt.Errorf("the command ended by a signal (%s)", exit.ProcessState), "signal"}
		return retry.outcome(withOutput(bySignal, stderr), noWait)
	}
	code := exit.ExitCode()
	withCode := typedError{fmt.Errorf("the command ended with exit code %d", code), fmt.Sprintf("exit %d", code)}
	failed := verdictForExitCode(code).outcome(withOutput(withCode, stderr), noWait)
	if code == exitNotExecutable || code == exitNotFound { // the shell has started, but could not run the program
		return holdfast.Await(failed, c.probe)
	}
	return failed
}

// probe checks that the command could run, without running it: a shell must start and find the program, and a program
// that is a file must be executable.
func (c *command) probe(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", `p=$(command -v "$1") || exit; case $p in */*) test -x "$p" ;; esac`, "sh", c.program)
	cmd.Env = c.env
	return cmd.Run()
}

// programOf returns the program that a command line runs, which is its first word. If that word has shell syntax, such
// as a quote or an assignment, programOf returns the builtin ":", which every shell has.
func programOf(line string) string {
	if first := strings.Fields(line)[0]; plainWord.MatchString(first) { // Exec has refused an empty line
		return first
	}
	return ":"
}

var plainWord = regexp.MustCompile(`^[[:alnum:]_./][[:alnum:]_./-]*$`)

func inheritedEnv(environ []string, hide func(name string) bool) []string {
	var out []string
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		if !hide(name) {
			out = append(out, entry)
		}
	}
	return out
}

// messageEnv describes m in environment variables. It leaves out values that a variable cannot carry,
// because the command would never start.
func messageEnv(m *holdfast.Message) []string {
	var out []string
	set := func(name, value string) {
		if fitsInVariable(value) {
			out = append(out, name+"="+value)
		}
	}
	for _, f := range metadataOf(m) {
		set("HOLDFAST_"+envName(f.name), f.value)
	}
	set("HOLDFAST_CONTENT_TYPE", m.ContentType)
	set("HOLDFAST_CONTENT_ENCODING", m.ContentEncoding)
	for _, f := range headersOf(m, fitsInVariable) {
		set("HOLDFAST_HEADER_"+envName(f.name), f.value)
	}
	return out
}

func fitsInVariable(value string) bool {
	return !strings.ContainsRune(value, 0) && len(value) <= maxVariableBytes
}

// envName turns a header's name into one that a shell can use.
func envName(name string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z':
			return r - 'a' + 'A'
		case r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return r
		default:
			return '_'
		}
	}, name)
}

// limitedBuffer collects a command's stdout, up to max bytes. It discards further output without an error, so that the
// command does not die of a closed pipe.
type limitedBuffer struct {
	max        int
	buf        bytes.Buffer
	overflowed bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	b.overflowed = b.overflowed || b.buf.Len()+len(p) > b.max
	if !b.overflowed {
		b.buf.Write(p)
	}
	return len(p), nil
}
