package testenv

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// names are the servers of scripts/services, oldest version first: 3.10, 4.2 and 4.3.
var names = []string{"rabbitmq3", "rabbitmq4.2", "rabbitmq4"}

// RabbitMQs returns the brokers that run, oldest version first. For each that does not, it records that and
// leaves a skipped subtest of that name; where none runs, it skips the test. HOLDFAST_RABBITMQS narrows the choice to
// the names that it lists.
func RabbitMQs(t *testing.T) []RabbitMQ {
	t.Helper()
	var running []RabbitMQ
	chosen := os.Getenv("HOLDFAST_RABBITMQS")
	for _, name := range names {
		if chosen != "" && !slices.Contains(strings.Split(chosen, ","), name) {
			continue
		}
		r, reason := find(t, name)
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

// EachRabbitMQ runs test on all of [RabbitMQs] at once, after the caller has returned. Unless the caller is parallel
// itself, test has its broker to itself and may break it.
func EachRabbitMQ(t *testing.T, test func(t *testing.T, r RabbitMQ)) {
	t.Helper()
	for _, r := range RabbitMQs(t) {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// Need is [NeedExactly], except that rabbitmq4.2 stands in where rabbitmq4 does not run. That is recorded too.
func Need(t testing.TB, name string) RabbitMQ {
	t.Helper()
	if name != "rabbitmq4" {
		return NeedExactly(t, name)
	}
	r, reason := find(t, name)
	if reason == "" {
		return r
	}
	standIn, alsoMissing := find(t, "rabbitmq4.2")
	if alsoMissing != "" {
		Skip(t, name, reason)
	}
	notRun(t, name, "rabbitmq4.2 stood in for it")
	return standIn
}

// NeedExactly returns the broker of that name: rabbitmq3, rabbitmq4.2 or rabbitmq4. Where it does not run, NeedExactly
// records that and skips the test.
func NeedExactly(t testing.TB, name string) RabbitMQ {
	t.Helper()
	if !slices.Contains(names, name) {
		t.Fatalf("testenv: no server is named %q; there are %v", name, names)
	}
	r, reason := find(t, name)
	if reason != "" {
		Skip(t, name, reason)
	}
	return r
}

// Eventually polls ok every 10 ms until it is true, and fails the test after within, naming what did not happen. It is
// the only way a test waits for something that gives no signal.
func Eventually(t testing.TB, within time.Duration, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(within)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", within, what)
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Skip skips the test, and records in the list at the end of a run what could not run here and why. It is the only way
// in which a test is skipped.
func Skip(t testing.TB, name, reason string) {
	t.Helper()
	notRun(t, name, reason)
	t.Skipf("%s: %s", name, reason)
}

// find returns the broker, or the reason why there is none.
func find(t testing.TB, name string) (r RabbitMQ, reason string) {
	t.Helper()
	env, err := currentSettings()
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	key := variablePrefix(name)
	r = RabbitMQ{
		Name:          name,
		URL:           env.get(key + "_URL"),
		ManagementURL: env.get(key + "_MANAGEMENT_URL"),
		services:      env.get("HOLDFAST_SERVICES"),
	}
	if r.URL == "" || r.ManagementURL == "" {
		return RabbitMQ{}, "not running (make services)"
	}
	if err := accepts(r.URL); err != nil {
		return RabbitMQ{}, err.Error()
	}
	r.logOnFailure(t)
	return r, ""
}

func variablePrefix(name string) string {
	return "HOLDFAST_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_"))
}

// accepts tells a broker that runs from one that a file still names after a reboot.
func accepts(brokerURL string) error {
	u, err := url.Parse(brokerURL)
	if err != nil {
		return fmt.Errorf("its URL cannot be read")
	}
	conn, err := net.DialTimeout("tcp", u.Host, 2*time.Second)
	if err != nil {
		return fmt.Errorf("nobody answers at %s", u.Host)
	}
	return conn.Close()
}

// notRun appends one line to the list that test/runner shows at the end.
func notRun(t testing.TB, name, reason string) {
	t.Helper()
	path := os.Getenv("HOLDFAST_NOT_RUN")
	if path == "" {
		return
	}
	dir, err := os.Getwd()
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	if err := appendLine(path, notRunLine(name, reason, packageDir(dir))); err != nil {
		t.Fatalf("testenv: recording what was not run: %v", err)
	}
}

func notRunLine(name, reason, pkg string) string {
	return fmt.Sprintf("%s: %s (%s)", name, reason, pkg)
}

// appendLine adds the line in one write, since test binaries of several packages may share the file.
func appendLine(path, line string) error {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}
