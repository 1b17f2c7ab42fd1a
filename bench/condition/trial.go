package main

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/host"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/classify/sqlstate"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// podURL in a sidecar's flag stands for the URL of its pod.
	podURL = "POD"

	// maxWait outlasts a hold. So a wait fails only if a message is parked or lost.
	maxWait = 12 * time.Minute
)

// trial is a queue with its service. After its first error, its methods return at once.
type trial struct {
	ctx       context.Context
	fail      context.CancelCauseFunc
	broker    brokerKind
	queue     queue
	service   *service
	published int
	pods      sync.WaitGroup
}

func inTrial[T any](ctx context.Context, b brokerKind, measure func(*trial) T) (result T, err error) {
	q, err := b.create(ctx)
	if err != nil {
		return result, err
	}
	t := &trial{broker: b, queue: q, service: newService()}
	t.ctx, t.fail = context.WithCancelCause(ctx)
	result = measure(t)
	err = context.Cause(t.ctx)
	t.fail(nil)
	t.pods.Wait()
	return result, errors.Join(err, q.remove())
}

func (t *trial) check(err error) {
	if err != nil {
		t.fail(err)
	}
}

func (t *trial) sleep(d time.Duration) { wait.Sleep(t.ctx, d) }

func (t *trial) publish(n int) {
	t.check(t.queue.publish(t.ctx, t.published, n))
	t.published += n
}

// await returns the seconds that it has waited.
func (t *trial) await(what string, happened func() bool) float64 {
	began := time.Now()
	for !happened() && wait.Sleep(t.ctx, 50*time.Millisecond) {
		if time.Since(began) > maxWait {
			t.fail(fmt.Errorf("still not true after %v: %s: %+v", maxWait, what, t.service.counts()))
		}
	}
	return time.Since(began).Seconds()
}

func (t *trial) awaitDone(n int) float64 {
	return t.await(fmt.Sprint(n, " messages are done"), func() bool { return t.service.counts().done >= n })
}

// warmUp sends messages until each pod has its share, so that no case times a start.
func (t *trial) warmUp(pods int) {
	t.await("each pod works", func() bool {
		t.publish(keys)
		t.awaitDone(t.published)
		t.sleep(time.Second)
		return t.service.counts().workingPods == pods
	})
}

func (t *trial) startSidecars(n int, flags ...string) {
	url, name := t.queue.address()
	for pod := range n {
		t.pods.Go(func() {
			server := httptest.NewServer(t.service.handler(pod))
			defer server.Close()
			cmd := exec.CommandContext(t.ctx, *command, "consume", "--queue", name, "--http", server.URL)
			for _, flag := range flags {
				cmd.Args = append(cmd.Args, strings.ReplaceAll(flag, podURL, server.URL))
			}
			cmd.Env = []string{"HOLDFAST_BROKER=" + url, "HOLDFAST_MANAGEMENT=" + host.Setting(host.Management)}
			out, err := cmd.CombinedOutput()
			t.fail(errors.Join(fmt.Errorf("a sidecar has ended: %s", out[max(len(out)-2000, 0):]), err))
		})
	}
	t.warmUp(n)
}

// startConsumers starts Go consumers on Kafka, which call query before each effect.
func (t *trial) startConsumers(n int, query func(context.Context) error) {
	url, name := t.queue.address()
	for pod := range n {
		t.pods.Go(func() {
			b, err := kafka.Open(t.ctx, kafka.Config{URL: url})
			if err != nil {
				t.fail(err)
				return
			}
			defer b.Close()
			t.check(holdfast.Consume(t.ctx, b, holdfast.ConsumerConfig{
				Queue: name, Policy: holdfast.Policy{Classify: sqlstate.Classify}, Observer: holdfast.Observers(),
				Handler: func(ctx context.Context, m *holdfast.Message) error {
					err := query(ctx)
					if err == nil {
						t.service.call(pod, m.Body)
					}
					return err
				},
			}))
		})
	}
	t.warmUp(n)
}
