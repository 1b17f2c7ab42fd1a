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
	standIn, alsoMissing := findRabbitMQ(t, "rabbitmq4.2")
	if alsoMissing != "" {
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

// Eventually calls ok every 10 ms until it returns true. If that takes longer than within, it fails the test and says
// what did not happen. Use it in place of a sleep, to wait for something that gives no signal.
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

// Skip skips the test because name, such as a server, is not available. It records that in the list which test/runner
// prints at the end. Use it in place of t.Skip, so that no test is skipped unnoticed.
func Skip(t testing.TB, name, reason string) {
	t.Helper()
	recordNotRun(t, name, reason)
	t.Skipf("%s: %s", name, reason)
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
		Name:          name,
		URL:           env.get(key + "_URL"),
		ManagementURL: env.get(key + "_MANAGEMENT_URL"),
		services:      env.get("HOLDFAST_SERVICES"),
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

// checkReachable returns an error unless a server accepts connections at the URL's address. The settings alone do not
// prove that one runs, because .services.env survives a reboot.
func checkReachable(serverURL string) error {
	u, err := url.Parse(serverURL)
	if err != nil {
		return fmt.Errorf("its URL cannot be read")
	}
	conn, err := net.DialTimeout("tcp", u.Host, 2*time.Second)
	if err != nil {
		return fmt.Errorf("nobody answers at %s", u.Host)
	}
	return conn.Close()
}

// recordNotRun appends one line to the list that test/runner prints at the end. It does nothing without
// HOLDFAST_NOT_RUN.
func recordNotRun(t testing.TB, name, reason string) {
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
