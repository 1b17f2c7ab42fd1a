// Package recordings has samples of real queues, in incidents and in health, from which its test has every caller of package
// queuestate judge them. To record them anew, which takes five minutes:
//
//	scripts/services start rabbitmq4 kafka4; set -a; . ./.services.env; set +a
//	go run ./test/support/recordings/record test/support/recordings/testdata
package recordings

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Recording is what was seen of one queue.
type Recording struct {
	Polls []Sample // 15 seconds apart, as serve takes them
	Watch []Sample // those of a command, after the last poll
}

// Sample is a [flow.Sample] with the fields that serve does not store, and with the results of its functions.
type Sample struct {
	Stored           flow.Sample
	TakenAt          time.Time
	Ready, Consumers optional.Count   `json:",omitzero"`
	Partitions       []flow.Partition `json:",omitempty"`
	Past             flow.Past        `json:",omitzero"`

	HasRecent                      bool  `json:",omitempty"`
	Repeated, Abandoned, FailedNow int64 `json:",omitempty"`
}

// Record appends s to the samples before it.
func Record(before []Sample, s flow.Sample) []Sample {
	r := Sample{Stored: s, TakenAt: s.TakenAt, Ready: s.Ready, Consumers: s.Consumers, Partitions: s.Partitions, Past: s.Past, HasRecent: s.Recent != nil}
	if len(before) == 0 {
		return []Sample{r}
	}
	last := before[len(before)-1]
	if s.Recent != nil {
		r.Repeated, r.Abandoned = s.Recent(s.TakenAt.Sub(last.TakenAt))
	}
	if s.Back.FailedAfter != nil {
		r.FailedNow = s.Back.FailedAfter(last.Stored.Back.AckFloor)
	}
	return append(before, r)
}

// Restore returns the sample as the driver gave it.
func (r Sample) Restore() flow.Sample {
	s := r.Stored
	s.TakenAt, s.Ready, s.Consumers, s.Partitions, s.Past = r.TakenAt, r.Ready, r.Consumers, r.Partitions, r.Past
	s.Back.FailedAfter = func(uint64) int64 { return r.FailedNow }
	if r.HasRecent {
		s.Recent = func(time.Duration) (int64, int64) { return r.Repeated, r.Abandoned }
	}
	return s
}
