package app

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// watchReason is why serve asks about a queue. A greater one outranks a smaller one.
type watchReason int

const (
	mayHaveService watchReason = iota + 1 // so it counts only once it has had a consumer
	hasDeadLetters
	matchesPattern // from here on, it may have a hold
	isNamed
)

// choose returns the source of each failure queue that serve takes.
func (w *queueWatch) choose(ctx context.Context, look console.Look, listed map[string]*management.Queue, known []incident.Source) map[string]watchReason {
	watched := map[string]watchReason{}
	add := func(why watchReason, names ...string) {
		for _, name := range names {
			watched[name] = max(watched[name], why)
		}
	}
	var sources []string
	if w.deadLetterSources != nil {
		sources = slices.Clone(w.deadLetterSources())
	}
	for _, in := range known {
		if in.Broker == w.Name {
			sources = append(sources, in.Queue)
		}
	}
	for _, name := range sources {
		if q := listed[name]; q != nil && !isConsumed(look.Facts, q) {
			if q.Type != "stream" && !look.Facts.RoleOf(q).Kept() {
				add(mayHaveService, name)
			}
			continue
		}
		add(hasDeadLetters, name)
		groups := w.groups.of(ctx, w.Driver, name)
		add(mayHaveService, groups...)
		if len(groups) == 1 {
			add(hasDeadLetters, groups...)
		}
	}
	add(matchesPattern, look.Sources...)
	add(isNamed, w.Queues...)
	return watched
}

// isConsumed is false for a queue whose messages seem meant to lie there. A work queue with a TTL looks like a delay
// queue once its consumer has died.
func isConsumed(facts *doctor.Facts, q *management.Queue) bool {
	role := facts.RoleOf(q)
	return q.Type != "stream" && (role == doctor.RoleSource || role == doctor.RoleFetched || role == doctor.RoleLatest)
}

// groupCache has the queues of a broker on which they are named TOPIC/GROUP.
type groupCache struct {
	queues []string
	at     time.Time
}

func (c *groupCache) of(ctx context.Context, driver any, topic string) []string {
	lister, can := driver.(interface {
		Sources(context.Context) ([]string, error)
	})
	if !can || strings.Contains(topic, "/") {
		return nil
	}
	if time.Since(c.at) > time.Minute {
		ctx, cancel := context.WithTimeout(ctx, queueWatchTimeout/3)
		defer cancel()
		c.at = time.Now()
		if found, err := lister.Sources(ctx); err == nil || len(found) > len(c.queues) {
			c.queues = found
		}
	}
	return slices.DeleteFunc(slices.Clone(c.queues), func(queue string) bool { return !strings.HasPrefix(queue, topic+"/") })
}

// deadLetterSources also asks the doctor's facts, because RabbitMQ's list leaves out an empty queue that serve consumes.
func (b *siteBroker) deadLetterSources() []string {
	found, look := b.finder.current(), b.look()
	all := slices.Clone(found.deadLetterSources)
	if look.Facts != nil && look.Facts.RabbitMQ != nil {
		for _, name := range slices.Concat(b.finder.named, found.names()) {
			all = append(all, look.Facts.DeadLetterSources(look.VHost, name)...)
		}
	}
	return all
}
