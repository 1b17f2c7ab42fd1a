package app

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// queueNameCache caches the list of a broker's queues for a minute, if its driver can list them.
type queueNameCache struct {
	listable bool // the driver can list; set by the first call of current
	queues   []string
	err      error     // of the last try
	at       time.Time // of the last try
}

// current returns the queues, or nil if the driver cannot list them. After an error it keeps the old list, unless the
// incomplete new one is longer.
func (c *queueNameCache) current(ctx context.Context, driver any) []string {
	var list func(context.Context) ([]string, error)
	switch lister := driver.(type) {
	case optional.SourceLister:
		list = lister.Sources
	case optional.QueueLister:
		list = lister.QueueNames
	default:
		return nil
	}
	c.listable = true
	if time.Since(c.at) < time.Minute {
		return c.queues
	}
	ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/2)
	defer cancel()
	found, err := list(ctx)
	c.at = time.Now()
	c.err = err
	if err == nil || len(found) > len(c.queues) {
		c.queues = slices.DeleteFunc(found, isNamedForDeadLetters)
	}
	return c.queues
}

// retryIfNeverListed lets the next call of current ask the broker at once, if the last try has failed and no older list
// exists.
func (c *queueNameCache) retryIfNeverListed() {
	if c.err != nil && len(c.queues) == 0 {
		c.at = time.Time{}
	}
}

// groupsOf returns the queues TOPIC/GROUP of a topic. It returns nil if the broker has no topics, or the name already
// has a group.
func (c *queueNameCache) groupsOf(ctx context.Context, driver any, topic string) []string {
	if !resolve.HasTopics(driver) || strings.Contains(topic, "/") {
		return nil
	}
	return resolve.GroupsAmong(c.current(ctx, driver), topic)
}

// isNamedForDeadLetters reports whether a queue, or the topic of a TOPIC/GROUP, is named as a dead-letter queue. Its
// consumer is then a job that redrives dead letters now and then, which must not be taken for a service that has
// stopped.
func isNamedForDeadLetters(queue string) bool {
	topic, _, _ := strings.Cut(queue, "/")
	return queuename.Unmistakable(topic)
}
