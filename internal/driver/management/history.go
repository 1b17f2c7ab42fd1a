package management

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// Minute is one sample of the broker's history of a queue or a channel.
type Minute struct {
	At       time.Time
	Finished int64 // running total of the messages that were acknowledged, or needed no acknowledgement
	Messages int64 // the queue's length; -1 for a channel
}

// PathOfQueue returns the path of a queue for [Client.Past].
func PathOfQueue(vhost, name string) string {
	return "queues/" + url.PathEscape(vhost) + "/" + url.PathEscape(name)
}

// PathOfChannel returns the path of a channel for [Client.Past].
func PathOfChannel(name string) string { return "channels/" + url.PathEscape(name) }

// Past returns the history of a queue (one hour) or a channel (ten minutes), minute by minute, oldest first. It is
// empty if the queue or channel is gone, or this user may not see it.
func (c *Client) Past(ctx context.Context, path string) ([]Minute, error) {
	// The ages and increments are in seconds.
	const query = "?msg_rates_age=3600&msg_rates_incr=60&lengths_age=3600&lengths_incr=60&columns=" +
		"message_stats.ack_details,message_stats.deliver_no_ack_details,message_stats.get_no_ack_details,messages_details"
	minutes := map[int64]*Minute{} // by timestamp; only those that have a sample of acknowledgements
	err := c.get(ctx, path+query, func(resp *http.Response) error {
		var o object
		if err := decode(resp.Body, &o); err != nil {
			return err
		}
		stats := o.object("message_stats")
		for _, s := range readField[[]seriesPoint](stats.object("ack_details"), "samples") {
			minutes[s.Timestamp] = &Minute{At: time.UnixMilli(s.Timestamp).UTC(), Finished: s.Sample, Messages: -1}
		}
		mergeSeries := func(from object, apply func(*Minute, int64)) {
			for _, s := range readField[[]seriesPoint](from, "samples") {
				if m := minutes[s.Timestamp]; m != nil {
					apply(m, s.Sample)
				}
			}
		}
		for _, withoutAck := range []string{"deliver_no_ack_details", "get_no_ack_details"} {
			mergeSeries(stats.object(withoutAck), func(m *Minute, n int64) { m.Finished += n })
		}
		mergeSeries(o.object("messages_details"), func(m *Minute, n int64) { m.Messages = n })
		return nil
	})
	if errors.Is(err, errDenied) {
		return nil, nil
	}
	all := make([]Minute, 0, len(minutes))
	for _, m := range minutes {
		all = append(all, *m)
	}
	slices.SortFunc(all, func(a, b Minute) int { return a.At.Compare(b.At) })
	return all, err
}

// seriesPoint is one point of a time series of the API. Sample is its value, and Timestamp is in Unix milliseconds.
type seriesPoint struct{ Sample, Timestamp int64 }
