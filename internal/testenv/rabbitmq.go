package testenv

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	requestTimeout = 30 * time.Second
	serviceTimeout = 5 * time.Minute // longer than scripts/services itself waits for a start
	logLines       = 60              // how much of the broker's log a failed test shows
)

// RabbitMQ is a private broker that the tests may break.
type RabbitMQ struct {
	Name          string // rabbitmq3, rabbitmq4.2 or rabbitmq4, which is 4.3
	URL           string // amqp URL of the default vhost, with credentials
	ManagementURL string // http URL with credentials, without a path

	servicesScript string // path of scripts/services, or "" for a broker that somebody else runs
}

// rabbitMQNames are the RabbitMQ servers of scripts/services, oldest version first: 3.10, 4.2 and 4.3.
var rabbitMQNames = []string{"rabbitmq3", "rabbitmq4.2", "rabbitmq4"}

// RabbitMQs returns the brokers that run, oldest version first. For each missing one, it records that and adds a
// skipped subtest. If none runs, it skips the test. HOLDFAST_RABBITMQS narrows the choice to the names that it lists.
func RabbitMQs(t *testing.T) []RabbitMQ {
	t.Helper()
	var running []RabbitMQ
	chosen := os.Getenv("HOLDFAST_RABBITMQS")
	for _, name := range rabbitMQNames {
		if chosen != "" && !slices.Contains(strings.Split(chosen, ","), name) {
			continue
		}
		r, reason := findRabbitMQ(t, name)
		if reason != "" {
			t.Run(name, func(t *testing.T) { Skip(t, name, reason) })
			continue
		}
		running = append(running, r)
	}
	if len(running) == 0 {
		t.Skip("no RabbitMQ runs")
	}
	return running
}

// EachRabbitMQ runs test on each of [RabbitMQs], in parallel subtests, which start when the calling test function
// returns. Unless the calling test is parallel itself, test has its broker to itself and may break it.
func EachRabbitMQ(t *testing.T, test func(t *testing.T, r RabbitMQ)) {
	t.Helper()
	for _, r := range RabbitMQs(t) {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// Need is [NeedExactly], except that it returns rabbitmq4.2 if rabbitmq4 does not run. It records that substitution
// too.
func Need(t testing.TB, name string) RabbitMQ {
	t.Helper()
	if name != "rabbitmq4" {
		return NeedExactly(t, name)
	}
	r, reason := findRabbitMQ(t, name)
	if reason == "" {
		return r
	}
	standIn, standInReason := findRabbitMQ(t, "rabbitmq4.2")
	if standInReason != "" {
		Skip(t, name, reason)
	}
	recordNotRun(t, name, "rabbitmq4.2 stood in for it")
	return standIn
}

// NeedExactly returns the broker of that name: rabbitmq3, rabbitmq4.2 or rabbitmq4. If it does not run, NeedExactly
// records that and skips the test.
func NeedExactly(t testing.TB, name string) RabbitMQ {
	t.Helper()
	if !slices.Contains(rabbitMQNames, name) {
		t.Fatalf("testenv: no server is named %q; there are %v", name, rabbitMQNames)
	}
	r, reason := findRabbitMQ(t, name)
	if reason != "" {
		Skip(t, name, reason)
	}
	return r
}

// findRabbitMQ returns the broker of that name, or the reason why it is not available.
func findRabbitMQ(t testing.TB, name string) (r RabbitMQ, reason string) {
	t.Helper()
	env, err := currentSettings()
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	key := variablePrefix(name)
	r = RabbitMQ{
		Name:           name,
		URL:            env.get(key + "_URL"),
		ManagementURL:  env.get(key + "_MANAGEMENT_URL"),
		servicesScript: env.get("HOLDFAST_SERVICES"),
	}
	if r.URL == "" || r.ManagementURL == "" {
		return RabbitMQ{}, "not running (make services)"
	}
	if err := checkReachable(r.URL); err != nil {
		return RabbitMQ{}, err.Error()
	}
	r.logOnFailure(t)
	return r, ""
}

func variablePrefix(name string) string {
	return "HOLDFAST_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_"))
}

// Ctl runs rabbitmqctl against the broker and returns what it printed. An error of rabbitmqctl fails the test.
func (r RabbitMQ) Ctl(t testing.TB, args ...string) string {
	t.Helper()
	return r.runServicesScript(t, "ctl", args...)
}

// CtlCommand returns the shell command that runs rabbitmqctl against the broker. Append the arguments.
func (r RabbitMQ) CtlCommand(t testing.TB) string {
	t.Helper()
	if r.servicesScript == "" {
		Skip(t, r.Name, "not run by scripts/services, so there is no rabbitmqctl for it")
	}
	return r.servicesScript + " ctl " + r.Name
}

// Kill ends the broker with SIGKILL. When the test ends, the broker is started again if necessary.
func (r RabbitMQ) Kill(t testing.TB) {
	t.Helper()
	t.Cleanup(func() { r.Start(t) })
	r.runServicesScript(t, "kill")
}

// Start starts the broker after Kill, on its ports and with its data, and returns when it is ready. It does nothing if
// the broker is running.
func (r RabbitMQ) Start(t testing.TB) {
	t.Helper()
	r.runServicesScript(t, "start")
}

// Restart stops the broker gracefully, starts it again and returns when it is ready.
func (r RabbitMQ) Restart(t testing.TB) {
	t.Helper()
	r.runServicesScript(t, "restart")
}

// runServicesScript runs one verb of scripts/services on this broker.
func (r RabbitMQ) runServicesScript(t testing.TB, verb string, args ...string) string {
	t.Helper()
	if r.servicesScript == "" {
		Skip(t, r.Name, "not run by scripts/services, so it cannot be told to "+verb)
	}
	ctx, cancel := context.WithTimeout(context.Background(), serviceTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.servicesScript, append([]string{verb, r.Name}, args...)...)
	cmd.WaitDelay = time.Second
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("testenv: %s %s %s: %v\n%s%s", verb, r.Name, strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String()
}

// logsRegistered has a [logKey] for each test and broker for which logOnFailure has registered its cleanup.
var logsRegistered sync.Map

type logKey struct {
	t    testing.TB
	name string
}

// logOnFailure shows the end of the broker's log, once, if the test fails.
func (r RabbitMQ) logOnFailure(t testing.TB) {
	key := logKey{t, r.Name}
	_, already := logsRegistered.LoadOrStore(key, true)
	if already || r.servicesScript == "" {
		return
	}
	t.Cleanup(func() {
		logsRegistered.Delete(key)
		if t.Failed() {
			t.Logf("the end of %s's log:\n%s", r.Name, r.logTail())
		}
	})
}

func (r RabbitMQ) logTail() string {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, r.servicesScript, "logs", r.Name).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("(no log: %v)\n%s", err, out)
	}
	return lastLines(string(out), logLines)
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
