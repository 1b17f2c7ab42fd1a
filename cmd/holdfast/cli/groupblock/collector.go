package groupblock

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/triage"
)

// Collector sorts the messages that a command reads into groups. It keeps counts and a sample, but not the messages.
// Use it from one goroutine at a time.
//
// Groups whose titles differ only in a value, such as a tenant's name, are shown as one "joined" group with an id of
// its own.
type Collector struct {
	runtime *cmdutil.Runtime
	groups  triage.Groups
	samples map[string]*sample // by the id of a group before joining
}

// sample is what the collector keeps of a group's messages, in order to print the group.
type sample struct {
	errorLine     string       // of the first message, masked
	quotedSecrets redact.Words // the secrets that one of the errors quotes, which the title must not show
}

// NewCollector returns a collector that masks secrets with the [cmdutil.Hiding] of r. It uses the rules that r has at
// the time when a message is added.
func NewCollector(r *cmdutil.Runtime) *Collector {
	return &Collector{runtime: r, groups: triage.Groups{}, samples: map[string]*sample{}}
}

// Add counts m.
func (c *Collector) Add(m *broker.Stored) {
	c.groups.Add(m)
	hiding := c.runtime.Hiding()
	failure := triage.Failure(m)
	id := fingerprint.ID(failure)
	s := c.samples[id]
	if s == nil {
		s = &sample{errorLine: fingerprint.Example(hiding.Line(m))}
		c.samples[id] = s
	}
	// A group's title has only the words that all its errors share. So the secrets of one error are enough to mask it.
	if len(s.quotedSecrets) == 0 {
		s.quotedSecrets = hiding.Quoted(m, failure)
	}
}

// Sorted returns the groups, joined and largest first, with the secrets in their titles masked.
func (c *Collector) Sorted() []*triage.Group {
	groups := c.groups.Sorted()
	for i, g := range groups {
		g = new(*g) // mask a copy, because the next call needs the original titles to join groups
		groups[i] = g
		for _, id := range Members(g) {
			g.Title = c.samples[id].quotedSecrets.Mask(g.Title)
			g.Headline = c.samples[id].quotedSecrets.Mask(g.Headline)
		}
	}
	return groups
}

// Members returns the ids of the groups that were joined into g, or else the id of g itself. Each message of g has one
// of these ids.
func Members(g *triage.Group) []string {
	if len(g.Joined) > 0 {
		return g.Joined
	}
	return []string{g.ID}
}

// Block describes one of the groups of [Collector.Sorted]. The caller may add Details.
func (c *Collector) Block(g *triage.Group) Block {
	b := Block{ID: g.ID, Count: int64(g.Count), Headline: WithQueues(g.Headline, g.Queues), Hint: g.Hint}
	if fingerprint.NeedsExample(g.Headline) {
		b.Example = c.samples[Members(g)[0]].errorLine
	}
	return b
}

// Blocks describes all groups.
func (c *Collector) Blocks() []Block {
	var blocks []Block
	for _, g := range c.Sorted() {
		blocks = append(blocks, c.Block(g))
	}
	return blocks
}
