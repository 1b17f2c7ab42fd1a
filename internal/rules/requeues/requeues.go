// Package requeues reads from RabbitMQ's statistics whether the consumers of a queue get the same messages again and
// again. The statistics only count redeliveries, and those also come from restarts and from occasional failures.
// [Judge] tells these from a loop.
package requeues

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

const (
	// samplesThatProveLoop counts samples with redeliveries. The redeliveries of one restart can span two.
	samplesThatProveLoop = 3

	// manyRounds is how many redeliveries for each message of the queue suggest a loop, in however few samples. They
	// prove it if they also outnumber the acknowledgements.
	manyRounds = 10
)

// redeliveryRun sums up the samples with redeliveries since the queue was last empty.
type redeliveryRun struct {
	before management.Sample // the one before the first redelivery
	last   management.Sample // the last one with redeliveries
	steps  int64             // how many have redeliveries

	// These are the most messages in any of them.
	mostMessages int64
	mostUnacked  int64
	mostDelayed  int64 // neither ready nor unacknowledged
}

// Judge says how strongly a queue's samples, oldest first, suggest a loop. Its result is zero if there were no
// redeliveries, or if the queue has got over them.
func Judge(samples []management.Sample, retry DelayedRetry) queues.Requeues {
	r := latestRun(samples)
	if r.steps == 0 {
		return queues.Requeues{}
	}
	newest := samples[len(samples)-1]
	period := r.last.At.Sub(r.before.At)
	usualGap := period / time.Duration(r.steps)
	ackedSince := newest.Acked > r.last.Acked // since the last redelivery
	redeliveriesHaveStopped := newest.At.Sub(r.last.At) > 2*usualGap
	if ackedSince && redeliveriesHaveStopped {
		return queues.Requeues{}
	}
	redelivered := r.last.Redelivered - r.before.Redelivered
	acked := newest.Acked - r.before.Acked
	areDelayedRetries := retry.Explains(Redeliveries{
		Count: redelivered, Period: period, MostDelayed: r.mostDelayed, Undelayed: newest.Ready + newest.Unacked,
	})
	hasManyRounds := redelivered >= manyRounds*r.mostMessages
	mostlyLoops := hasManyRounds && redelivered > acked
	return queues.Requeues{
		Text: fmt.Sprintf("its consumers got messages again %s in the last %s, and acknowledged %s",
			textfmt.Amount(redelivered, "time"), textfmt.Age(newest.At.Sub(r.before.At)), textfmt.Number(acked)),
		MostHeld: r.mostUnacked,
		Bounded:  areDelayedRetries,
		Repeated: hasManyRounds || r.steps > 1,
		Sure:     !ackedSince && (mostlyLoops || onlyRedelivers(samples)),
	}
}

func latestRun(samples []management.Sample) (r redeliveryRun) {
	for i := 1; i < len(samples); i++ {
		before, s := samples[i-1], samples[i]
		counterWasReset := s.Redelivered < before.Redelivered // by a restart of the node
		switch {
		case s.Messages == 0, counterWasReset:
			r = redeliveryRun{}
		case hasRedelivered(before, s):
			if r.steps == 0 {
				r.before = before
			}
			r.steps++
			r.last = s
			r.mostUnacked = max(r.mostUnacked, s.Unacked)
			r.mostDelayed = max(r.mostDelayed, s.Messages-s.Ready-s.Unacked)
			r.mostMessages = max(r.mostMessages, s.Messages)
		}
	}
	return r
}

// hasRedelivered reports whether consumers got a message again between two samples. Somebody who reads the queue with
// basic.get also raises Redelivered, but not Delivered.
func hasRedelivered(before, s management.Sample) bool {
	return s.Redelivered > before.Redelivered && s.Delivered > before.Delivered
}

// onlyRedelivers reports whether enough samples to prove a loop have had redeliveries since the last acknowledgement.
func onlyRedelivers(samples []management.Sample) bool {
	steps := 0
	for i := len(samples) - 1; i > 0 && samples[i].Acked == samples[i-1].Acked; i-- {
		if hasRedelivered(samples[i-1], samples[i]) {
			steps++
		}
	}
	return steps >= samplesThatProveLoop
}
