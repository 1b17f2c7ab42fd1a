package doctor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// These helpers word the findings of all checks.

// maxListed is how many names of a kind a finding shows.
const maxListed = 10

// quoteList lists names, at most [maxListed] of them.
func quoteList(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	var parts []string
	for i, name := range names {
		if i == maxListed {
			parts = append(parts, fmt.Sprintf("and %d more", len(names)-maxListed))
			break
		}
		parts = append(parts, fmt.Sprintf("%q", name))
	}
	return strings.Join(parts, ", ")
}

func truncateList(lines []string) []string { return lines[:min(len(lines), maxListed)] }

// describeQueues returns the name of a single queue, or else their number.
func describeQueues(names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("%q", names[0])
	}
	return count(int64(len(names)), "queue")
}

func count(n int64, noun string) string { return textfmt.Count(n, noun) }

func roundSeconds(d time.Duration) time.Duration { return d.Round(time.Second) }

// countWaiting is "1 message waits" or "2 messages wait".
func countWaiting(n int64, noun string) string {
	if n == 1 {
		return count(n, noun) + " waits"
	}
	return count(n, noun) + " wait"
}

// formatAge writes a duration in the largest unit of which it has at least two, such as "36 hours" or "3 days".
func formatAge(d time.Duration) string {
	const day = 24 * time.Hour
	for _, u := range []struct {
		unit time.Duration
		name string
	}{{day, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}} {
		if d >= 2*u.unit {
			return count(int64(d/u.unit), u.name)
		}
	}
	return count(int64(max(d, 0)/time.Second), "second")
}

func formatBytes(n int64) string {
	const unit = 1 << 20
	if n < unit {
		return fmt.Sprintf("%d bytes", n)
	}
	return fmt.Sprintf("%d MiB", n/unit)
}

func aheadOrBehind(skew time.Duration) string {
	if skew > 0 {
		return "ahead of this machine's"
	}
	return "behind this machine's"
}

// evidenceWithOwner returns lines as the evidence about a queue. It adds the queue's owner, if a service's manifest
// names the queue, and drops empty lines.
func evidenceWithOwner(f *Facts, vhost, queue string, lines ...string) (all []string) {
	for _, line := range append(lines, owner(f, vhost, queue)) {
		if line != "" {
			all = append(all, line)
		}
	}
	return all
}

// owner returns a line that names the service whose manifest declares or consumes the queue, or "".
func owner(f *Facts, vhost, queue string) string {
	for _, m := range f.Manifests {
		if cmp.Or(m.VHost, "/") != vhost {
			continue
		}
		named := false
		for _, q := range m.Declares.Queues {
			named = named || q.Name == queue
		}
		for _, c := range m.Consumes {
			named = named || c.Queue == queue
		}
		if named {
			return fmt.Sprintf("owner: %s (service %s)", cmp.Or(m.Owner, "not said"), m.Service)
		}
	}
	return ""
}
