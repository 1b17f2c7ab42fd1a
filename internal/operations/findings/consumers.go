package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file words the list of a queue's consumers, for all brokers.

const (
	// maxConsumerLines bounds the list of a queue's consumers, of which there may be thousands.
	maxConsumerLines = 4

	maxNameLength = 60
)

// consumer is one client of a queue, on any broker.
type consumer struct {
	name, host string // each may be empty
	settings   string // such as its prefetch
	counts     []count
}

// count is a number about a consumer, such as "5 acknowledged" or "3 partitions". It can be added up over consumers.
type count struct {
	n      int64
	what   string // a participle, such as "acknowledged", or a noun in the singular
	isNoun bool
}

func (c count) String() string {
	if c.isNoun {
		return textfmt.Amount(c.n, c.what)
	}
	return textfmt.Number(c.n) + " " + c.what
}

// describeConsumers returns a line for each kind of consumer: those with the same name, host and settings share one. If
// that makes too many lines, it ignores the hosts and the numbers in names. isSingleActive means that only one of them
// gets messages.
func describeConsumers(all []consumer, isSingleActive bool) []string {
	groups := groupConsumers(all, func(c consumer) string { return c.name + "\x00" + c.host + "\x00" + c.settings })
	if len(groups) > maxConsumerLines {
		groups = groupConsumers(all, func(c consumer) string { return withoutInstance(c.name) + "\x00" + c.settings })
	}
	switch len(all) {
	case 0:
		return nil
	case 1:
		return []string{"1 consumer: " + groups[0].String()}
	}
	relation := " share its messages:"
	if isSingleActive {
		relation = ", of which only one at a time can be active:"
	}
	lines := []string{textfmt.Amount(int64(len(all)), "consumer") + relation}
	listed := 0
	for _, g := range groups[:min(len(groups), maxConsumerLines)] {
		lines = append(lines, "  "+g.String())
		listed += len(g)
	}
	if listed < len(all) {
		lines = append(lines, "  and "+textfmt.Number(int64(len(all)-listed))+" more")
	}
	return lines
}

// withoutInstance cuts a name at its first digit, so that the replicas worker-1 and worker-2 count as one service.
func withoutInstance(name string) string {
	if at := strings.IndexAny(name, "0123456789"); at > 0 {
		return name[:at]
	}
	return name
}

// consumerGroup has consumers with the same settings.
type consumerGroup []consumer

// groupConsumers groups the consumers by their key. The smallest group comes first, because one unexpected consumer
// among many replicas is what people look for.
func groupConsumers(all []consumer, keyOf func(consumer) string) (groups []consumerGroup) {
	position := map[string]int{}
	for _, c := range all {
		key := keyOf(c)
		if _, seen := position[key]; !seen {
			position[key] = len(groups)
			groups = append(groups, nil)
		}
		groups[position[key]] = append(groups[position[key]], c)
	}
	slices.SortStableFunc(groups, func(a, b consumerGroup) int {
		return cmp.Or(len(a)-len(b), cmp.Compare(a[0].name, b[0].name), cmp.Compare(a[0].host, b[0].host))
	})
	return groups
}

func (g consumerGroup) String() string {
	parts := []string{g.who()}
	if g[0].settings != "" {
		parts = append(parts, g[0].settings)
	}
	for _, total := range g.totals() {
		parts = append(parts, total.String())
	}
	return strings.Join(parts, ", ")
}

// who names the group's consumers, as in `3 like "worker-1" on 2 hosts`.
func (g consumerGroup) who() string {
	names, hosts := map[string]bool{}, map[string]bool{}
	for _, c := range g {
		names[c.name] = true
		hosts[c.host] = true
	}
	who := fmt.Sprintf("%.*q", maxNameLength, g[0].name)
	switch {
	case len(names) > 1:
		who = "like " + who
	case g[0].name == "":
		who = "without a name"
	}
	switch {
	case len(hosts) > 1:
		who += fmt.Sprintf(" on %d hosts", len(hosts))
	case g[0].host != "":
		who += " at " + g[0].host
	}
	if len(g) > 1 {
		who = textfmt.Number(int64(len(g))) + " " + who
	}
	return who
}

// totals adds up the counts of the group's consumers. It leaves out a count that some of them lack.
func (g consumerGroup) totals() (totals []count) {
	for _, first := range g[0].counts {
		total := count{what: first.what, isNoun: first.isNoun}
		consumersWithCount := 0 // how many consumers have this count
		for _, c := range g {
			if i := slices.IndexFunc(c.counts, func(other count) bool { return other.what == first.what }); i >= 0 {
				total.n += c.counts[i].n
				consumersWithCount++
			}
		}
		if consumersWithCount == len(g) {
			totals = append(totals, total)
		}
	}
	return totals
}

func joinWithAnd(parts []string) string {
	if last := len(parts) - 1; last > 0 {
		return strings.Join(parts[:last], ", ") + " and " + parts[last]
	}
	return strings.Join(parts, "")
}
