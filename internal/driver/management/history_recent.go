package management

import (
	"context"
	"net/http"
	"slices"
	"time"
)

// Sample has the counters of a queue at one moment.
type Sample struct {
	At                            time.Time
	Delivered, Redelivered, Acked int64 // running totals; Delivered leaves out basic.get and auto-ack
	Messages, Unacked             int64 // how many were in the queue, and how many of those were unacknowledged
	Ready                         int64 // how many were ready for delivery
}

// Recent returns a sample of a queue for every five seconds of the last ten minutes, oldest first.
func (c *Client) Recent(ctx context.Context, vhost, queue string) (all []Sample, err error) {
	// The ages and increments are in seconds.
	const query = "?msg_rates_age=600&msg_rates_incr=5&lengths_age=600&lengths_incr=5&columns=" +
		"message_stats.ack_details,message_stats.deliver_details,message_stats.redeliver_details,messages_details,messages_ready_details,messages_unacknowledged_details"
	var o object
	err = c.get(ctx, PathOfQueue(vhost, queue)+query, func(resp *http.Response) error { return decode(resp.Body, &o) })
	// err is returned at the end. The code until then also works on an empty o.
	stats := o.object("message_stats")
	delivered := samplesByTime(stats.object("deliver_details"))
	redelivered := samplesByTime(stats.object("redeliver_details"))
	acked := samplesByTime(stats.object("ack_details"))
	unacked := samplesByTime(o.object("messages_unacknowledged_details"))
	ready := samplesByTime(o.object("messages_ready_details"))
	for at, messages := range samplesByTime(o.object("messages_details")) {
		if _, counted := delivered[at]; !counted { // the newest sample of the lengths has no counters yet
			continue
		}
		all = append(all, Sample{
			At: time.UnixMilli(at).UTC(), Delivered: delivered[at], Redelivered: redelivered[at], Acked: acked[at],
			Messages: messages, Ready: ready[at], Unacked: unacked[at],
		})
	}
	slices.SortFunc(all, func(a, b Sample) int { return a.At.Compare(b.At) })
	return all, err
}

func samplesByTime(details object) map[int64]int64 {
	byTime := map[int64]int64{}
	for _, s := range readField[[]seriesPoint](details, "samples") {
		byTime[s.Timestamp] = s.Sample
	}
	return byTime
}
