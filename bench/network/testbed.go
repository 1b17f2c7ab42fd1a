package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// testbed owns what one case starts and creates.
type testbed struct {
	*programs
	ctx      context.Context
	fail     context.CancelCauseFunc
	dir      string
	cleanups []func()
}

func onTestbed(ctx context.Context, p *programs, measure measurement) ([]figure.Row, error) {
	dir, err := os.MkdirTemp(p.dir, "")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	b := &testbed{programs: p, dir: dir}
	b.ctx, b.fail = context.WithCancelCause(ctx)
	defer b.fail(nil)
	p.deadline = time.AfterFunc(*timeout, func() { b.fail(errors.New("the case has reached its -timeout")) })
	defer p.deadline.Stop()
	rows, err := measure(b)
	if err != nil && !errors.Is(err, context.Cause(b.ctx)) {
		err = errors.Join(err, context.Cause(b.ctx))
	}
	for _, f := range slices.Backward(b.cleanups) {
		f()
	}
	return rows, err
}

func (b *testbed) cleanup(f func()) { b.cleanups = append(b.cleanups, f) }

// background runs f until stop is called, or the case ends. If f returns before that, the case fails.
func (b *testbed) background(f func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(b.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		err := f(ctx)
		if ctx.Err() == nil {
			b.fail(errors.Join(errors.New("a client or server has ended early"), err))
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	b.cleanup(stop)
	return stop
}

// through returns a URL that reaches a server over link.
func (b *testbed) through(link *netfault.Link, serverURL string) (string, error) {
	proxy, url, err := link.Before(serverURL)
	if err == nil {
		b.cleanup(proxy.Close)
	}
	return url, err
}

func (b *testbed) await(what string, done func() bool) error {
	for !done() {
		if !wait.Sleep(b.ctx, 5*time.Millisecond) {
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(b.ctx))
		}
	}
	return nil
}

func uniqueName() string { return fmt.Sprintf("bench%012x", rand.Uint64()>>16) }

// server is a broker, reached without a delay.
type server interface {
	url() string

	// newQueue returns Holdfast's name for a queue that has, or will have, messages of its own.
	newQueue() (string, error)

	// fill publishes until the queue has had at least total messages.
	fill(queue string, total int) error
}

// smallBody is JSON of 256 bytes.
var smallBody = jsonBody(256)

func jsonBody(size int) []byte {
	body := []byte(`{"pad":"`)
	for len(body) < size-2 {
		body = append(body, byte('a'+rand.N(26)))
	}
	return append(body, `"}`...)
}
