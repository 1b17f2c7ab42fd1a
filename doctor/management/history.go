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
	Finished int64 // messages that were acknowledged so far, or needed no acknowledgement
	Messages int64 // that were there; -1 of a channel
}

// PathOfQueue returns the path of a queue for [Client.Past].
func PathOfQueue(vhost, name string) string {
	return "queues/" + url.PathEscape(vhost) + "/" + url.PathEscape(name)
}

// PathOfChannel is like [PathOfQueue].
func PathOfChannel(name string) string { return "channels/" + url.PathEscape(name) }

// Past returns the history of a queue (one hour) or a channel (ten minutes), minute by minute, oldest
// first. It is empty for one that is gone or that this user may not see.
func (c *Client) Past(ctx context.Context, path string) ([]Minute, error) {
	const query = "?msg_rates_age=3600&msg_rates_incr=60&lengths_age=3600&lengths_incr=60&columns=" +
		"message_stats.ack_details,message_stats.deliver_no_ack_details,message_stats.get_no_ack_details,messages_details"
	minutes := map[int64]*Minute{} // those of which it is known what was finished
	err := c.get(ctx, path+query, func(resp *http.Response) error {
		var o object
		if err := decode(resp.Body, &o); err != nil {
			return err
		}
		stats := o.object("message_stats")
		for _, s := range readField[[]sample](stats.object("ack_details"), "samples") {
			minutes[s.Timestamp] = &Minute{At: time.UnixMilli(s.Timestamp).UTC(), Finished: s.Sample, Messages: -1}
		}
		take := func(from object, add func(*Minute, int64)) {
			for _, s := range readField[[]sample](from, "samples") {
				if m := minutes[s.Timestamp]; m != nil {
					add(m, s.Sample)
				}
			}
		}
		for _, unasked := range []string{"deliver_no_ack_details", "get_no_ack_details"} {
			take(stats.object(unasked), func(m *Minute, n int64) { m.Finished += n })
		}
		take(o.object("messages_details"), func(m *Minute, n int64) { m.Messages = n })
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

type sample struct{ Sample, Timestamp int64 }
