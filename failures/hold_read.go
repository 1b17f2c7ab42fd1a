package failures

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxHeld is the most messages that a plan takes from one hold. An answer has them all in one value.
const maxHeld = 100_000

const postponedByHandler = "their handler has asked for the wait"

// holdDriver is a driver whose held messages a plan can return.
type holdDriver interface {
	broker.Sifter
	broker.Places
}

// heldSearch applies a filter to messages that the store does not have.
type heldSearch struct{ *messageSearch }

// newHeldSearch accepts a group that the store does not know, since all its messages may be held.
func newHeldSearch(t *tx, f Filter) (heldSearch, error) {
	defer func(before []string) { t.heldGroups = before }(t.heldGroups)
	t.heldGroups = nil
	for _, part := range f.parts() {
		for c := range part.Conditions() {
			if c.Is("group") {
				t.heldGroups = append(t.heldGroups, c.Value)
			}
		}
	}
	s, err := parseSearch(t, f)
	return heldSearch{s}, err
}

// judge also returns the filter's groups that have the message.
func (s heldSearch) judge(r *parsedMessage, b *namedBin, rules redact.Rules) (result filter.Result, named []string) {
	seen := s.visiblePart(r, b, rules)
	result = s.root.Eval(func(c *filter.Node) filter.Result {
		switch {
		case c.Is("state"):
			return filter.If(c.Matches("all", string(Waiting)))
		case c.Is("upto"): // it keeps out later arrivals in the store
			return filter.Yes
		case c.Is("after", "number"):
			return filter.No
		case c.Is("group") && len(s.groups[c.Value]) == 0 && (strings.HasPrefix(b.group, c.Value) || strings.HasPrefix(b.root, c.Value)):
			named = append(named, c.Value)
			return filter.Yes
		}
		return seen.Test(c)
	})
	return result, named
}

// holdRead finds the messages of a replay in one hold.
type holdRead struct {
	db      database
	driver  holdDriver
	request Request
	source  Source
	hold    string

	wantsExamples bool

	batch      []storedMessage
	batchBytes int
	err        error

	answer  holdAnswer
	leftOut map[string]int64 // by reason
}

func (s *planScheduler) readHold(ctx context.Context, request holdRequest, in Source) holdAnswer {
	driver := s.brokers[in.Broker].unwrapped().(holdDriver) // it offers no other broker
	r := &holdRead{db: s.db, driver: driver, request: request.Request, source: in, hold: driver.HoldPlace(in.Queue), wantsExamples: request.WantsExamples}
	r.begin()
	found, err := contents.HoldsOf(driver).Read(ctx, queues.FailureQueue{Name: r.hold, Role: queues.RoleHold, Sources: []string{in.Queue}}, contents.HoldQuery{
		Begin: r.begin,
		Takes: func(m *broker.Stored) bool {
			r.add(ctx, m)
			return false
		},
	})
	r.flush(ctx)
	for why, n := range r.leftOut {
		r.answer.leaveOut(n, why, false)
	}
	slices.SortFunc(r.answer.LeftOut, func(a, b HeldLeftOut) int { return strings.Compare(a.Why, b.Why) })
	r.answer.leaveOut(int64(found.Unread), "they were not read, because their consumer has them or a read has side effects", false)
	switch err = errors.Join(err, r.err); {
	case errors.Is(err, broker.ErrMissing):
	case errors.Is(err, broker.ErrUnsupported):
		r.answer.LeftOut = append(r.answer.LeftOut, HeldLeftOut{Broker: in.Broker, Queue: in.Queue, Why: "this broker does not show them"})
	case err != nil:
		r.answer.leaveOut(0, "the hold could not be read: "+err.Error(), true)
	case found.Unsure:
		r.answer.leaveOut(0, moves.HoldWasChanging, true)
	}
	return r.answer
}

func (r *holdRead) begin() {
	r.batch = nil
	r.batchBytes = 0
	r.answer = holdAnswer{Source: r.source, Titles: map[string]string{}, Examples: map[string]*HeldExample{}}
	r.leftOut = map[string]int64{}
}

func (r *holdRead) add(ctx context.Context, m *broker.Stored) {
	own := *m
	own.Message = new(*m.Message)
	own.Message.Broker = r.source.Broker // another broker's registry would give hidden fields other names
	r.batch = append(r.batch, storedMessage{Stored: &own, arrivedAt: time.Now()})
	r.batchBytes += copySize(m)
	if batchLimits.Full(len(r.batch), r.batchBytes) {
		r.flush(ctx)
	}
}

// errTrialGrouping rolls back what a grouping has written.
var errTrialGrouping = errors.New("these messages are not stored")

// flush gives the messages the groups that they would get in the store, where people may have split or joined some.
func (r *holdRead) flush(ctx context.Context) {
	if len(r.batch) == 0 || r.err != nil {
		return
	}
	parsed := parseMessages(r.batch)
	r.batch = nil
	r.batchBytes = 0
	var c heldChooser
	err := r.db.write(ctx, "grouping held messages", func(t *tx) (err error) {
		secrets := secretnames.Widen(ctx, secretRule(t), r.driver)
		c = heldChooser{holdRead: r, rules: loadPolicy(t).Hide.rules(), checker: moves.New(moves.Config{Secrets: secrets})}
		if c.search, err = newHeldSearch(t, r.request.Filter); err != nil {
			return err
		}
		grouper := newMessageGrouper(t, parsed)
		for _, m := range parsed {
			c.groups = append(c.groups, grouper.followFieldSplits(grouper.groupFor(m, r.source), m))
		}
		return errTrialGrouping
	})
	if errors.Is(err, errTrialGrouping) {
		err = c.choose(parsed)
	}
	r.err = err
}

// heldChooser has what the store says about one batch.
type heldChooser struct {
	*holdRead
	search  heldSearch
	rules   redact.Rules
	checker *moves.Checker
	groups  []*groupRecord // one for each message
}

func (c heldChooser) choose(parsed []*parsedMessage) error {
	actions, err := newActionBuilder(&planRecord{Plan: Plan{Request: c.request}})
	if err != nil {
		return err
	}
	options := actions.heldOptions(c.source.Queue)
	for i, m := range parsed {
		b := &namedBin{root: c.groups[i].Root, broker: c.source.Broker, drainedQueue: c.hold}
		b.binKey = binKey{group: c.groups[i].ID, queue: c.source.Queue, reason: m.reason()}
		matches, named := c.search.judge(m, b, c.rules)
		_, refusal := options.Copy(m.Stored)
		switch {
		case matches == filter.No:
		case matches == filter.Unknown:
			c.leftOut["the filter could not check them"]++
		case !contents.HasFailed(m.Stored):
			c.leftOut[postponedByHandler]++
		case !c.checker.TakesHeld(m.Stored):
			c.leftOut["they match sensitive_keys, or belong to another namespace"]++
		case refusal != "":
			countText(&c.answer.Refused, sanitize(refusal, maxLine))
		case len(c.answer.Messages) == maxHeld:
			c.leftOut["one plan takes no more from a hold"]++
		default:
			c.take(m, b.root, named)
		}
	}
	return nil
}

func (c heldChooser) take(m *parsedMessage, group string, named []string) {
	a := &c.answer
	if len(a.Messages) == 0 {
		a.Body = shownBody(c.rules, m.Stored)
	}
	if _, known := a.Titles[group]; !known {
		failure := masked.Of(c.rules, m.Stored).Failure()
		a.Titles[group] = sanitize(fingerprint.Read(failure).Group(currentRules).Title, maxLine)
	}
	for _, value := range named {
		if !oneOf(value, a.Named...) {
			a.Named = append(a.Named, value)
		}
	}
	if c.wantsExamples {
		a.addToExample(group, m, c.rules)
	}
	digest := digestOfHeld(m.Stored)
	a.Messages = append(a.Messages, heldMessage{Digest: digest[:], Group: group, Size: len(m.Message.Body)})
	a.Release = sanitize(m.entry.Release, maxName)
}

// heldDigest is the key of a message in a [triage.Counted]. It stays the same when a consumer renews the hold, and a
// replayed copy that fails gets another.
type heldDigest = [32]byte

func digestOfHeld(m *broker.Stored) (digest heldDigest) {
	one := triage.Counted{}
	one.Add(m)
	for key := range one {
		digest = key
	}
	return digest
}

func (b *actionBuilder) heldOptions(queue string) triage.ReplayOptions {
	o := b.replay
	o.Queue = queue
	o.ID = replayID{b.ID, b.Secret, 0}.String()
	return o
}
