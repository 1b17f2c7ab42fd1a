package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/figure"
)

const (
	backlog = 600

	targets = "Times and order"
	costs   = "What a refused message costs"
)

var groups = []string{targets, costs}

// allCases has the longest first.
func allCases() (all []benchCase) {
	onBoth := func(name string, m measurement) {
		all = append(all, benchCase{rabbitMQ, name, m}, benchCase{apacheKafka, name, m})
	}
	onBoth(fmt.Sprintf("503 for %g min", outage.Minutes()), unavailable(75))
	onBoth(fmt.Sprintf("503 for %g min, with a health URL", outage.Minutes()), unavailable(10, "--health-url", podURL+healthPath))
	all = append(all,
		benchCase{apacheKafka, "one pod of three hangs", sickPod(hang, 60+60)}, // the sidecar's timeout comes first
		benchCase{apacheKafka, "one pod of three answers 500", sickPod(answer{status: http.StatusInternalServerError}, 60)},
		benchCase{apacheKafka, "one pod of three answers 503", sickPod(serviceDown, 60)},
		benchCase{apacheKafka, "a 60 s failover with `Classify`", failover(false)},
		benchCase{apacheKafka, "a 60 s failover with a probe", failover(true)},
	)
	onBoth("10 calls a second, one replica", rateLimited(1))
	onBoth("10 calls a second, three replicas", rateLimited(3))
	onBoth("10 calls a second, with `--rate 10`", withRateSet)
	onBoth("behind 2,000 of a refused tenant", behind(2000, tooMany, "hold"))
	onBoth("behind 200 poison messages", behind(200, answer{status: http.StatusInternalServerError}, "retry"))
	return all
}

func within(name, unit string, value, target float64) figure.Row {
	return figure.Once(name+" / the target", unit, value, target).Most(1).In(targets)
}

// costRows counts the calls at the service, and the copies at the broker.
func (t *trial) costRows() []figure.Row {
	copies, err := t.queue.written(t.ctx)
	t.check(err)
	counts := t.service.counts()
	if counts.refusedMessages == 0 {
		return nil
	}
	refused := float64(counts.refusedMessages)
	return []figure.Row{
		figure.Once("refused calls / refused messages", "", float64(counts.refusedCalls), refused).In(costs),
		figure.Once("copies / refused messages", "", float64(copies-t.published), refused).In(costs),
	}
}

func unavailable(target float64, flags ...string) measurement {
	return func(t *trial) []figure.Row {
		t.startSidecars(1, flags...)
		t.service.setRule(func(int, int) answer { return serviceDown })
		t.publish(backlog)
		t.sleep(*outage)
		t.service.setRule(nil)
		took := t.awaitDone(t.published)
		return append(t.costRows(), within("from the recovery until 600 are done", "s", took, target))
	}
}

// tokenBucket takes ten calls a second from all pods together, and ten at once.
func tokenBucket() rule {
	const rate = 10
	var tokens float64
	var last time.Time
	return func(int, int) answer {
		tokens = min(tokens+rate*time.Since(last).Seconds(), rate)
		last = time.Now()
		if tokens < 1 {
			return tooMany
		}
		tokens--
		return success
	}
}

func rateLimited(replicas int, flags ...string) measurement {
	return func(t *trial) []figure.Row {
		t.startSidecars(replicas, flags...)
		t.service.setRule(tokenBucket())
		began := time.Now()
		t.publish(backlog)
		t.awaitDone(t.published)
		row := within("until 600 are done", "s", time.Since(began).Seconds(), 100)
		return append(t.costRows(), row)
	}
}

func withRateSet(t *trial) []figure.Row {
	rows := rateLimited(1, "--rate", "10")(t)
	refused := float64(t.service.counts().refusedCalls)
	return append(rows, figure.Once("refused calls / all calls", "", refused, refused+backlog).Most(0.05).In(targets))
}

// behind compares a bare status with an explicit verdict, which moves each message out of the way at once.
func behind(failing int, bare answer, verdict string) measurement {
	timeWith := func(t *trial, failure answer) float64 {
		t.startSidecars(1)
		healthyFrom := t.published + failing
		t.service.setRule(func(_, id int) answer {
			if id < healthyFrom {
				return failure
			}
			return success
		})
		began := time.Now()
		t.publish(failing + 100)
		t.awaitDone(t.published - failing)
		return time.Since(began).Seconds()
	}
	return func(t *trial) []figure.Row {
		peer, err := inTrial(t.ctx, t.broker, func(t *trial) float64 { return timeWith(t, answer{bare.status, verdict}) })
		t.check(err)
		name := fmt.Sprintf("until 100 healthy ones are done / 5 s more than with the verdict `%s`", verdict)
		return []figure.Row{figure.Once(name, "s", timeWith(t, bare), peer+5).Most(1).In(targets)}
	}
}

// sickPod ends when the others have done all, so none is parked.
func sickPod(failure answer, target float64) measurement {
	return func(t *trial) []figure.Row {
		t.startSidecars(3)
		t.service.setRule(func(pod, _ int) answer {
			if pod == 0 {
				return failure
			}
			return success
		})
		t.publish(backlog)
		handedOver := t.await("another pod has a refused message", func() bool { return t.service.counts().recovered > 0 })
		rest := t.awaitDone(t.published)
		return append(t.costRows(),
			within("until the others have its work", "s", handedOver, target),
			figure.Once("until 600 are done / until then", "s", handedOver+rest, handedOver).In(targets))
	}
}

// failover sends ten records a second for two minutes. The database is away for the minute in the middle.
func failover(probe bool) measurement {
	return func(t *trial) []figure.Row {
		var down atomic.Bool
		ping := func(context.Context) error {
			if down.Load() {
				return io.ErrUnexpectedEOF
			}
			return nil
		}
		t.startConsumers(3, func(ctx context.Context) error {
			err := ping(ctx)
			if err != nil && probe {
				return holdfast.Await(err, ping)
			}
			return err
		})
		began := time.Now()
		for second := range 120 {
			t.sleep(time.Until(began.Add(time.Duration(second) * time.Second)))
			down.Store(30 <= second && second < 90)
			t.publish(10)
		}
		t.awaitDone(t.published)
		late := float64(t.service.counts().late)
		if probe {
			return []figure.Row{figure.Once("in order / all", "", 1200-late, 1200).Least(1).In(targets)}
		}
		return []figure.Row{within("of 1,200, out of order", "", late, 12)}
	}
}
