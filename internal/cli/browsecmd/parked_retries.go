package browsecmd

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// longRetry is a delay for which nobody wants to wait once the cause is gone.
const longRetry = 5 * time.Minute

// delayInName matches the delay queues of RabbitMQ, whose names have their milliseconds.
var delayInName = regexp.MustCompile(`\.retry\.(\d+)\.`)

func delayOf(queue string) time.Duration {
	match := delayInName.FindStringSubmatch(queue)
	if match == nil {
		return 0
	}
	milliseconds, _ := strconv.ParseInt(match[1], 10, 64) // too many digits give the largest number
	return time.Duration(milliseconds) * time.Millisecond
}

// findRetries adds a gap to all for each delay queue that it cannot count.
func (l *parkedListing) findRetries(ctx context.Context, all *queues.Listing) {
	catalog := l.session.Catalog
	l.returning = catalog.Returning(ctx, all, queues.RoleRetry)
	l.tallyRetries(*all)
	if all.Whole { // the summary of a named queue counts these
		l.returning = append(l.returning, catalog.DelayedInPlace(ctx)...)
	}
}

// adviseRetries names the commands for messages that have not failed, which a replay of their queue leaves alone.
func (l *parkedListing) adviseRetries() {
	if !l.selection.Empty() {
		return
	}
	sources := slices.Sorted(maps.Keys(l.postponedOf))
	for _, source := range sources[:min(len(sources), maxNames)] {
		l.suggest("retry now", l.brokerCommand("resume", []string{source}))
	}
	offered := 0
	for _, q := range l.returning {
		delay := delayOf(q.Name)
		if delay < longRetry || q.OnlySource() == "" || offered == maxNames {
			continue
		}
		offered++
		from := " --from " + textfmt.ShellWord(q.Name)
		if l.seen == 0 && offered == 1 {
			l.suggest("see why", l.command("parked"+from, q.Sources))
		}
		l.suggest("skip the wait of "+textfmt.Age(delay), l.command("replay"+from, q.Sources))
	}
}

// noteDelayQueues names the messages that the count of retries leaves out, because a producer may have scheduled them.
func (l *parkedListing) noteDelayQueues(ctx context.Context) {
	for _, s := range l.sourceStates {
		for _, q := range l.session.Catalog.DelayedFor(ctx, s.Queue) {
			note := fmt.Sprintf("%s delays %s for %s. They count as retrying only in a queue with \"retry\" in its name", q.Name, textfmt.Count(q.Messages, "message"), s.Queue)
			l.notes = append(l.notes, note)
		}
	}
}
