package doctor

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// A queue's counters sum up all its consumers. To tell which client is stuck, the checks compare the consumers'
// channels in two snapshots, which were taken some seconds apart.

// consumerChannel is the channel of a consumer, as both snapshots have it.
type consumerChannel struct{ now, before *management.Channel }

// consumerChannels returns the channels that consume a queue, each once. It leaves out a channel that one snapshot
// lacks.
func (t traffic) consumerChannels(q *management.Queue) (all []consumerChannel) {
	seen := map[string]bool{}
	for _, c := range t.latest.Consumers {
		if c.VHost == q.VHost && c.Queue == q.Name && !seen[c.Channel] {
			seen[c.Channel] = true
			if now, before := t.channelInBoth(c.Channel); now != nil && before != nil {
				all = append(all, consumerChannel{now, before})
			}
		}
	}
	return all
}

// stalled reports whether the channel has held messages since the first snapshot, and has acknowledged none.
func (ch consumerChannel) stalled() bool {
	return ch.now.Acked == ch.before.Acked && ch.now.Unacked > 0 && ch.now.Unacked == ch.before.Unacked
}

// stalledAtPrefetch reports whether the channel is stalled with its prefetch full.
func (ch consumerChannel) stalledAtPrefetch() bool {
	return ch.stalled() && ch.now.Prefetch > 0 && ch.now.Unacked >= ch.now.Prefetch
}

// channelInBoth returns a channel as each snapshot has it, or nil for a snapshot that lacks it.
func (t traffic) channelInBoth(name string) (now, before *management.Channel) {
	return t.channels[name], t.channelsBefore[name]
}

func channelsByName(s *management.Snapshot) map[string]*management.Channel {
	all := map[string]*management.Channel{}
	if s != nil {
		for i := range s.Channels {
			all[s.Channels[i].Name] = &s.Channels[i]
		}
	}
	return all
}

// connectionOf returns the connection of a channel, or nil.
func (t traffic) connectionOf(c *management.Channel) *management.Connection {
	for i := range t.latest.Connections {
		if t.latest.Connections[i].Name == c.Connection {
			return &t.latest.Connections[i]
		}
	}
	return nil
}

// describeClient names the client behind a channel, so that a person can find it.
func (t traffic) describeClient(channel string) string {
	c, _ := t.channelInBoth(channel)
	if c == nil {
		return fmt.Sprintf("channel %q", channel)
	}
	text := fmt.Sprintf("client %q of user %q", c.Connection, c.User)
	if conn := t.connectionOf(c); conn != nil && conn.ClientName != "" {
		text += fmt.Sprintf(", named %q", conn.ClientName)
	}
	return text + ": " + count(c.Unacked, "unacknowledged message")
}
