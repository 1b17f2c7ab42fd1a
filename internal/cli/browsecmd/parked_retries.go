package browsecmd

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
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
