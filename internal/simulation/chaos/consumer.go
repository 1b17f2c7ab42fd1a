package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/simulation/supervise"
)

const (
	// childConfigEnv holds a child's configuration. Other users of the machine could see an argument.
	childConfigEnv = "HOLDFAST_CHAOS_ORDER"

	// handlerTime is how long a call takes. It bounds the load on the broker: 200 calls in a second.
	handlerTime = 40 * time.Millisecond
	concurrency = 4
	prefetch    = 20
)

// policy has short waits, and the default limit of crashes.
var policy = holdfast.Policy{
	Ladder:  []time.Duration{100 * time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond, 300 * time.Millisecond},
	Hold:    500 * time.Millisecond,
	Timeout: 2 * time.Second,
	Crashes: 5,
}

// childConfig tells a consumer where to work.
type childConfig struct {
	URL   string
	Name  string
	Proxy string
}

func (o childConfig) envEntry() string {
	text, _ := json.Marshal(o) // strings cannot fail
	return childConfigEnv + "=" + string(text)
}

func readChildConfig(getenv func(string) string) (o childConfig, err error) {
	if json.Unmarshal([]byte(getenv(childConfigEnv)), &o) != nil {
		return o, fmt.Errorf("%w: only holdfast chaos starts this command", broker.ErrConfig)
	}
	return o, nil
}

// Consume is a consumer of a run, until ctx ends. It reports to out, which must not buffer.
func Consume(ctx context.Context, getenv func(string) string, out io.Writer) error {
	o, err := readChildConfig(getenv)
	if err != nil {
		return err
	}
	s, err := newSandbox(o.URL, o.Name)
	if err != nil {
		return err
	}
	b, err := s.open(ctx, o.Proxy)
	if err != nil {
		return err
	}
	defer b.Close()
	h := &handler{out: json.NewEncoder(out)}
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: s.queue(), Handler: h.handle, Policy: policy, Concurrency: concurrency, Prefetch: prefetch,
		Observer: holdfast.Observers(), // the failures are deliberate, and stderr must show why the process ended
	})
	if err != nil {
		return err
	}
	return c.Run(ctx)
}

type handler struct {
	mu  sync.Mutex
	out *json.Encoder
}

func (h *handler) handle(_ context.Context, m *holdfast.Message) error {
	var b messageBody
	if err := json.Unmarshal(m.Body, &b); err != nil {
		return holdfast.Malformed(err)
	}
	time.Sleep(handlerTime)
	verdict := b.Kind.verdict(m)
	h.mu.Lock()
	err := h.out.Encode(handlerCall{ID: b.ID, Done: verdict == nil, Marked: m.Redelivered})
	h.mu.Unlock()
	switch {
	case err != nil, b.Kind == killer:
		os.Exit(supervise.CrashCode)
	case b.Kind == hanging && verdict != nil:
		time.Sleep(policy.Timeout + 3*time.Second) // so long that the consumer leaves it behind
	}
	return verdict
}

// verdict needs no memory: all counts come with the message.
func (k messageKind) verdict(m *holdfast.Message) error {
	failure := errors.New("a " + string(k) + " message fails on purpose")
	switch {
	case k == held && m.Lap == 0:
		return holdfast.Hold(failure)
	case k == killer, k == flaky && m.Attempt <= 2, k == hanging && m.Attempt == 1, k == bad && m.Headers[broker.HeaderReplayID] == nil:
		return failure
	default:
		return nil
	}
}
