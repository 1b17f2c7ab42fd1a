package kafka

// A held record also runs by itself, so a replay's note can arrive during its last call, or just after it. The consumer
// has then not seen the replay's stamp, and reports nothing. So that the replay does not wait in vain, the session
// reports that outcome itself. The session's lock is held in this file.

import (
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// outcomeMemory bounds the time from when a replay sees a record until its owner reads the note.
const outcomeMemory = time.Minute

// heldOutcome is what became of a record that was held in place.
type heldOutcome struct {
	news      broker.News
	stamp     []kgo.RecordHeader // of the last replay that has heard of it
	settledAt time.Time
}

// outcomeOf returns what set makes of the record, or nil if it was not held in place.
func (d *delivery) outcomeOf(set broker.Settlement) *heldOutcome {
	if d.failure == nil || !d.failure.isHeld {
		return nil
	}
	news := broker.News{Fate: set.Fate.String(), Attempt: d.failure.capture.Attempt}
	if c := set.Capture; c != nil {
		news.Reason, news.Error = c.Reason, c.Error
	}
	return &heldOutcome{news: news, stamp: d.failure.stamp}
}

// rememberOutcome is called when d settles its record for good.
func (r *noteReader) rememberOutcome(d *delivery) {
	if d.outcome == nil {
		return
	}
	position := positionOf(d.raw)
	d.outcome.settledAt = time.Now()
	r.outcomes[position] = d.outcome
	r.answerLate(position, d.entry.failure.stamp) // of a replay during the call
}

// answerLate tells the replay with this stamp what became of a record, if that is settled and the replay has not heard.
func (r *noteReader) answerLate(position string, stamp []kgo.RecordHeader) {
	o := r.outcomes[position]
	if o == nil || !isNewStamp(stamp, o.stamp) {
		return
	}
	o.stamp = stamp
	headers := map[string]any{}
	for _, h := range stamp {
		headers[h.Key] = string(h.Value)
	}
	optional.ReportReplayOutcome(r.session, headers, func(name string) broker.News {
		news := o.news
		news.Copy = name
		return news
	})
}

func (r *noteReader) forgetOldOutcomes() {
	maps.DeleteFunc(r.outcomes, func(_ string, o *heldOutcome) bool { return time.Since(o.settledAt) > outcomeMemory })
}
