package moves

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// copyTracker lets a replay send one of several dead letters of the same original. The queues themselves record that for
// the next process:
//
//   - Several groups of Kafka may have failed on one record, and a copy in its topic reaches them all. So their letters are
//     removed together.
//   - An exchange may put a dead letter into several queues. It counts as sent once it has left the one that is named after
//     its source. The others may be archives, so they lose nothing unless a person has selected them. Without such a name,
//     nothing proves that a queue ever had it, so its absence is only a warning.
type copyTracker struct {
	checker  *Checker
	contents map[string]map[string]bool // by queue: its originals, or nil if it cannot be browsed freely
	sweep    map[string]bool            // the queues from which copies are removed afterwards
	consent  map[string]bool
	others   map[string][]string // by queue that has copies: their sources

	Originals
}

func newCopyTracker(g *Checker) *copyTracker {
	return &copyTracker{
		checker: g, contents: map[string]map[string]bool{},
		others: map[string][]string{}, sweep: map[string]bool{}, consent: map[string]bool{},
	}
}

// originalOf returns an id that only copies of one original share, or "". topic is set for a record of Kafka or JetStream.
func originalOf(m *broker.Stored) (id, topic string) {
	if m.Capture != nil && m.Capture.Reason != "" {
		return "", ""
	}
	at := positionOf(m)
	if at.Topic == "" || at.Partition < 0 || at.Offset < 0 {
		return triage.CopyID(m), ""
	}
	h := sha256.New() // with the content, because a topic that is made anew uses its offsets again
	fmt.Fprintf(h, "%q %d %d %q", at.Topic, at.Partition, at.Offset, m.Message.Origin.Key)
	fmt.Fprintf(h, "%q", triage.ReplayID(m)) // a copy that fails again may still name the first position
	h.Write(m.FreshBody())
	return string(h.Sum(nil)), at.Topic
}

// contentFor stands in for the id of a letter that has none, and is "" if Holdfast has parked m. Equal content is no proof
// of a copy, so it counts only for one target, and nothing is ever removed because of it.
func contentFor(m *broker.Stored, t *target) string {
	if m.Capture != nil {
		return ""
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %q %v ", t.Name, m.Message.Type, m.Message.CorrelationID, m.Message.Headers)
	h.Write(m.Message.Body)
	return string(h.Sum(nil))
}

// positionOf returns where the original of m is in its topic or stream. Its result has no topic if m does not say.
func positionOf(m *broker.Stored) dlqformat.KafkaSource {
	sequence, has := m.Message.Headers[dlqformat.JetStreamSequence].(string)
	if !has || m.DeadLettered == "" {
		return letterOf(m).KafkaSource()
	}
	offset, _ := strconv.ParseInt(sequence, 10, 64) // the driver has written it
	return dlqformat.KafkaSource{Topic: m.Message.Origin.Exchange, Offset: offset}
}

// SharedByGroups reports whether other groups of Kafka, or consumers of JetStream, may have a dead letter of the same
// record as m.
func SharedByGroups(m *broker.Stored) bool { return positionOf(m).Topic != "" }

func (c *copyTracker) lookUp(ctx context.Context, m *broker.Stored, t *target, facts *queues.Message) error {
	id, _ := originalOf(m)
	if id == "" {
		facts.SentFrom = cmp.Or(c.sentFrom(contentFor(m, t), m.Queue), facts.SentFrom)
		return nil
	}
	facts.SentFrom = cmp.Or(c.sentFrom(id, m.Queue), facts.SentFrom)
	if m.DeadLettered == "" || facts.SentFrom != "" {
		return nil
	}
	origin := triage.Origin(m)
	source, err := c.checker.target(ctx, origin.Queue)
	if err != nil || source.DeadLettersByKey == nil {
		return err
	}
	reached := source.DeadLettersByKey(origin.Key)
	if !slices.Contains(reached, m.Queue) {
		return nil
	}
	facts.AlsoIn = slices.DeleteFunc(slices.Clone(reached), func(q string) bool { return q == m.Queue || q == origin.Queue })
	for _, queue := range facts.AlsoIn {
		if !slices.Contains(c.others[queue], origin.Queue) {
			c.others[queue] = append(c.others[queue], origin.Queue)
		}
	}
	if t.Name != origin.Queue { // a copy for another queue repeats nothing
		return nil
	}
	facts.AbsentFrom, err = c.goneFrom(ctx, id, m.Queue, origin.Queue, facts.AlsoIn)
	if queuename.NamedAfter(facts.AbsentFrom, origin.Queue) {
		facts.GoneFrom = facts.AbsentFrom
	}
	return err
}

// goneFrom returns one of the others that should still have the original, and has not.
func (c *copyTracker) goneFrom(ctx context.Context, id, from, source string, others []string) (string, error) {
	own := slices.DeleteFunc(append([]string{from}, others...), func(q string) bool { return !queuename.NamedAfter(q, source) })
	if len(own) == 1 {
		if own[0] == from {
			return "", nil
		}
		others = own
		c.sweep[own[0]] = true
	}
	for _, queue := range others {
		t, err := c.checker.target(ctx, queue)
		if err != nil {
			return "", err
		}
		if len(own) != 1 && (t.TTL != nil || t.MaxLength != nil || t.MaxBytes != nil) { // it loses messages by itself
			continue
		}
		has, err := c.contentOf(ctx, queue)
		if err != nil {
			return "", err
		}
		if has != nil && !has[id] {
			return queue, nil
		}
	}
	return "", nil
}

func (c *copyTracker) contentOf(ctx context.Context, queue string) (map[string]bool, error) {
	if has, known := c.contents[queue]; known {
		return has, nil
	}
	var has map[string]bool
	if s := c.freeScanner(ctx, queue); s != nil {
		has = map[string]bool{}
		_, err := triage.List(ctx, s, triage.Place{Queue: queue}, triage.ListOptions{}, func(m *broker.Stored) error {
			id, _ := originalOf(m)
			has[id] = true
			return nil
		})
		if broker.Permanent(err) { // a stream, or the queue of another team
			has = nil
		} else if err != nil {
			return nil, fmt.Errorf("looking for copies in %s: %w", queue, err)
		}
	}
	c.contents[queue] = has
	return has, nil
}

// freeScanner returns nil if browsing the queue has a side effect, or if the failure store knows better.
func (c *copyTracker) freeScanner(ctx context.Context, queue string) broker.Sifter {
	driver := c.checker.Driver
	if depth, err := readcost.Inspect(ctx, driver, queue); err != nil || !c.consent[queue] && (depth.Consumers > 0 || !depth.Cost(ctx, readcost.AnyQueue).AllowsExtraRead()) {
		return nil
	}
	if drainer, can := driver.(broker.Drainer); can && c.checker.Stored {
		if drained, err := drainer.Drained(ctx, queue); drained || err != nil {
			return nil
		}
	}
	s, _ := driver.(broker.Sifter)
	return s
}

// add records that a copy of m goes to t.
func (c *copyTracker) add(m *broker.Stored, t *target) {
	if c.checker.Move.Kind != queues.Replay {
		return
	}
	id, topic := originalOf(m)
	if id == "" {
		id = contentFor(m, t)
	}
	if to, _, _ := strings.Cut(t.Name, "/"); id == "" || topic != "" && (t.Detour || t.ReplayTopic != "" || to != topic) { // no other group gets it
		return
	}
	c.record(id, m.Queue, topic)
	if topic != "" {
		c.sweep[m.Queue] = true
		t.reachedOthers = true
	}
}

// TakeOtherQueues returns the queues that got copies of the messages since its last call, each with their sources.
func (g *Checker) TakeOtherQueues() map[string][]string {
	others := g.copies.others
	g.copies.others = map[string][]string{}
	return others
}

// SentBefore tells the checker that an earlier plan has sent a copy of m to queue.
func (g *Checker) SentBefore(ctx context.Context, m *broker.Stored, queue string) error {
	t, err := g.target(ctx, queue)
	if err == nil {
		g.copies.add(m, t)
	}
	return err
}

// Failed tells the checker that the copy of an admitted message has not arrived. Any goroutine may call it.
func (g *Checker) Failed(m *broker.Stored) {
	id, _ := originalOf(m)
	g.copies.takeBack(id)
}

// ForgetSent is for a move that does not know which of its copies have arrived. [Checker.RemoveCopies] then removes none.
func (g *Checker) ForgetSent() { g.copies.restore(nil) }
