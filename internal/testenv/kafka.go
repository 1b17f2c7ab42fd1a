package testenv

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// The login of a [Kafka]'s SASL listeners. The client certificate names the same user, who starts without any ACL.
const (
	KafkaUser     = "app"
	KafkaPassword = "test-only"
)

// kafkaNames are the single nodes of scripts/kafka, oldest version first.
var kafkaNames = []string{"kafka3", "kafka4"}

// lockMode says whether a test shares a broker with other tests. See [Kafka.lock].
type lockMode int

const (
	sharedLock lockMode = iota
	exclusiveLock
)

// Kafka is a private broker that the tests may break. Its addresses are host:port.
type Kafka struct {
	Name string // kafka3 or kafka4
	URL  string // kafka:// and Address

	// These listeners ask for no login, and allow everything.
	Address, TLSAddress string

	// ACLs apply to these listeners. SASL is PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, or OAUTHBEARER with an unsigned JWT.
	MutualTLSAddress, SASLAddress, SASLTLSAddress string

	// PEM files: the authority behind the server's certificate, and the client's certificate.
	CAFile, CertFile, KeyFile string

	servicesScript string // path of scripts/services, or "" for a broker that somebody else runs
}

// Kafkas returns the brokers that run, oldest first. It records each missing one, and skips the test if none runs.
// HOLDFAST_KAFKAS narrows the choice to the names that it lists.
func Kafkas(t *testing.T) []Kafka {
	t.Helper()
	var running []Kafka
	chosen := os.Getenv("HOLDFAST_KAFKAS")
	for _, name := range kafkaNames {
		if chosen != "" && !slices.Contains(strings.Split(chosen, ","), name) {
			continue
		}
		if k, reason := findKafka(t, name); reason == "" {
			running = append(running, k)
		} else {
			t.Run(name, func(t *testing.T) { Skip(t, name, reason) })
		}
	}
	if len(running) == 0 {
		t.Skip("no Kafka runs")
	}
	return running
}

// EachKafka runs test on each of [Kafkas], in parallel subtests, which start when the calling test function returns.
func EachKafka(t *testing.T, test func(t *testing.T, k Kafka)) {
	t.Helper()
	eachKafka(t, sharedLock, test)
}

// EachKafkaAlone is [EachKafka] for a test that stops the broker. No other test uses it meanwhile, even in another package.
func EachKafkaAlone(t *testing.T, test func(t *testing.T, k Kafka)) {
	t.Helper()
	eachKafka(t, exclusiveLock, test)
}

func eachKafka(t *testing.T, mode lockMode, test func(t *testing.T, k Kafka)) {
	t.Helper()
	for _, k := range Kafkas(t) {
		t.Run(k.Name, func(t *testing.T) {
			t.Parallel()
			t.Cleanup(k.lock(t, mode))
			test(t, k)
		})
	}
}

// NeedKafka returns kafka3 or kafka4. If it does not run, NeedKafka records that and skips the test.
func NeedKafka(t testing.TB, name string) Kafka {
	t.Helper()
	if !slices.Contains(kafkaNames, name) {
		t.Fatalf("testenv: no Kafka is named %q; there are %v", name, kafkaNames)
	}
	k, reason := findKafka(t, name)
	if reason != "" {
		Skip(t, name, reason)
	}
	t.Cleanup(k.lock(t, sharedLock))
	return k
}

// lock keeps other tests off a broker while one test stops it. That test takes the lock exclusively, and the others
// share it. It is a file lock, on the broker's CA file, because go test runs packages side by side, each in its own
// process.
func (k Kafka) lock(t testing.TB, mode lockMode) (unlock func()) {
	t.Helper()
	if k.servicesScript == "" { // somebody else runs it, so no test can stop it
		return func() {}
	}
	f, err := os.Open(k.CAFile)
	if errors.Is(err, os.ErrNotExist) { // the broker was removed
		return func() {}
	}
	if err == nil {
		err = lockFile(f, mode == exclusiveLock)
	}
	if err != nil {
		t.Fatalf("testenv: lock %s: %v", k.Name, err)
	}
	return func() { _ = f.Close() }
}

func findKafka(t testing.TB, name string) (k Kafka, reason string) {
	t.Helper()
	env, err := currentSettings()
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	get := func(key string) string { return env.get("HOLDFAST_" + strings.ToUpper(name) + "_" + key) }
	file := func(name string) string { return filepath.Join(get("CERTIFICATES"), name) }
	k = Kafka{
		Name: name, URL: "kafka://" + get("PLAINTEXT"), Address: get("PLAINTEXT"), TLSAddress: get("TLS"),
		MutualTLSAddress: get("MTLS"), SASLAddress: get("SASL_PLAINTEXT"), SASLTLSAddress: get("SASL_SSL"),
		CAFile: file("ca.pem"), CertFile: file("client.pem"), KeyFile: file("client.key"),
		servicesScript: env.get("HOLDFAST_SERVICES"),
	}
	if k.Address == "" {
		return Kafka{}, "not running (make services)"
	}
	// Wait for a test that is restarting the broker, which would seem to be missing meanwhile.
	unlock := k.lock(t, sharedLock)
	defer unlock()
	if err := checkReachable(k.URL); err != nil {
		return Kafka{}, err.Error()
	}
	return k, ""
}

// Kill ends the broker with SIGKILL. When the test ends, the broker is started again.
func (k Kafka) Kill(t testing.TB) {
	t.Helper()
	t.Cleanup(func() { k.Start(t) })
	k.runServicesScript(t, "kill")
}

// Start starts the broker after Kill, on its ports and with its data, and returns when it is ready.
func (k Kafka) Start(t testing.TB) {
	t.Helper()
	k.runServicesScript(t, "start")
}

// Restart stops the broker gracefully, starts it again and returns when it is ready.
func (k Kafka) Restart(t testing.TB) {
	t.Helper()
	k.runServicesScript(t, "restart")
}

// Ctl runs a class of org.apache.kafka.tools, such as TopicCommand, against the broker, and returns what it printed.
func (k Kafka) Ctl(t testing.TB, tool string, args ...string) string {
	t.Helper()
	return k.runServicesScript(t, "ctl", append([]string{tool}, args...)...)
}

// runServicesScript runs one verb of scripts/services on this broker, and returns what it printed.
func (k Kafka) runServicesScript(t testing.TB, verb string, args ...string) string {
	t.Helper()
	if k.servicesScript == "" {
		Skip(t, k.Name, "not run by scripts/services, so it cannot be told to "+verb)
	}
	ctx, cancel := context.WithTimeout(context.Background(), serviceTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, k.servicesScript, append([]string{verb, k.Name}, args...)...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("testenv: %s %s: %v\n%s", verb, k.Name, err, out)
	}
	return string(out)
}
