package failures

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file keeps released names working. Most of it concerns the limits of a replay's target queue, which a server
// polls into a [Sighting]. Today they are the fields of [QueueRules]. Earlier releases store them as English sentences,
// and [Broker].Limits supplies such sentences. So this file converts between the two forms.

// WarnsOfOverflow reports whether a server has polled all queues of a replay, and one of them drops its oldest messages
// when it is full. [Plan.Warnings] then names that queue. [Plan.Risks] says more.
func (p *Plan) WarnsOfOverflow(s *Status) (warns bool) {
	for _, t := range p.Targets {
		isPolled := p.Sighted(t, s) && t.Seen.Trouble == ""
		if !isPolled {
			return false
		}
		rules := t.Seen.rules()
		warns = warns || rules.DropsOldest()
	}
	return warns && p.Kind == Replay
}

// AcceptOverflow records that a person knows that a replay may push live messages out of a full queue.
// [Plans.AcceptRisks] does that for any risk.
func (ps Plans) AcceptOverflow(ctx context.Context, id int64, by Act) error {
	// "start" is the verb for the error if the plan is in another stage.
	return ps.change(ctx, id, by, "start", []Stage{Ready, Asked, Paused, Stopped}, func(t *tx, p *planRecord) error {
		if !p.OverflowKnown {
			p.OverflowKnown = true
			by.audit(t, Event{Action: "length limit accepted", Plan: id})
		}
		return nil
	})
}

// DetourWarning explains [broker.Depth].Detour to somebody who is about to replay.
func DetourWarning(queue string) string { return Risk{Code: queues.Detour, Queue: queue}.Text() }

// RepublishWarning explains a [triage.Republisher] to somebody who is about to replay.
func RepublishWarning(library, queue string) string {
	return Risk{Code: queues.RetryPermission, Queue: queue, Names: []string{library}}.Text()
}

// The sentences of [Broker].Limits and [Sighting].Limits. Earlier releases write and read only these.
const (
	unknownSentence  = "its limits are not known: "
	ageSentence      = "the broker removes a message that has waited for "
	deliverySentence = "the broker removes a message at its delivery limit of "
)

var dropsOldestSentence = regexp.MustCompile(`drops its oldest messages at (?:a length of (\d+)|(\d+) bytes)`)

// rules returns the queue's rules. If the sighting has its limits only as sentences, it parses those.
func (s *Sighting) rules() QueueRules {
	// Typed says that Rules is complete.
	if s.Typed {
		return s.Rules
	}
	rules := QueueRules{Unread: s.Rules.Unread, Compacted: s.Rules.Compacted} // no sentence carries these two
	for _, sentence := range s.Limits {
		parseLimitSentence(&rules, sentence)
	}
	return rules
}

// stopsOnce reports whether a replay that may overflow this queue stops only once, so that a second start accepts the
// risk. [Broker].Limits promises that for limits which come as sentences.
func (s *Sighting) stopsOnce() bool { return !s.Typed }

// parseLimitSentence adds the limit that a sentence describes to rules.
func parseLimitSentence(rules *QueueRules, sentence string) {
	number := func(text string) *int64 {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return &n
		}
		return nil
	}
	if found := dropsOldestSentence.FindStringSubmatch(sentence); found != nil {
		rules.MaxLength = cmp.Or(number(found[1]), rules.MaxLength)
		rules.MaxBytes = cmp.Or(number(found[2]), rules.MaxBytes)
	} else if ttl, ok := parseAgeSentence(sentence); ok {
		rules.TTL = &ttl
	} else if limit, ok := strings.CutPrefix(sentence, deliverySentence); ok && number(limit) != nil {
		rules.DeliveryLimit = number(limit)
	} else {
		rules.Others = append(rules.Others, sentence)
	}
}

// parseAgeSentence parses the TTL in an ageSentence, such as "14 days" or "1h0m0s". It reports false for any other
// sentence.
func parseAgeSentence(sentence string) (_ time.Duration, ok bool) {
	age, isAgeSentence := strings.CutPrefix(sentence, ageSentence)
	var days int64
	if _, err := fmt.Sscanf(age, "%d day", &days); err == nil {
		return time.Duration(days) * day, isAgeSentence
	}
	ttl, err := time.ParseDuration(age)
	return ttl, isAgeSentence && err == nil
}

// addSentences fills Limits with the sentences of [Broker].Limits, if that is in use, and with one for each rule.
func (s *Sighting) addSentences(ctx context.Context, b *Broker, queue string) {
	s.Typed = b.Limits == nil || b.Rules != nil
	if !s.Typed {
		s.Limits = slices.Clone(b.Limits(ctx, queue))
	}
	r := &s.Rules
	s.Limits = append(s.Limits, r.Others...)
	whenFull := "drops its oldest messages"
	if r.RefusesWhenFull {
		whenFull = "refuses new messages"
	}
	if r.MaxLength != nil {
		s.Limits = append(s.Limits, fmt.Sprintf("the queue %s at a length of %d", whenFull, *r.MaxLength))
	}
	if r.MaxBytes != nil {
		s.Limits = append(s.Limits, fmt.Sprintf("the queue %s at %d bytes", whenFull, *r.MaxBytes))
	}
	if r.TTL != nil && (s.Typed || s.rules().TTL == nil) { // unless Broker.Limits has stated a TTL already
		s.Limits = append(s.Limits, ageSentence+r.TTL.String())
	}
	if r.DeliveryLimit != nil {
		s.Limits = append(s.Limits, fmt.Sprint(deliverySentence, *r.DeliveryLimit))
	}
	if r.Unknown != "" {
		s.Limits = append(s.Limits, unknownSentence+r.Unknown)
	}
	if r.Fanout != "" {
		s.Limits = append(s.Limits, r.Fanout)
	}
}
