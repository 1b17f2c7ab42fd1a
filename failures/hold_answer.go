package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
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
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file is the server's side of hold_request.go. A server offers to read hold queues, and answers the requests of
// those who make a plan. Offers, requests and answers are memos.

// offerHoldReads renews this server's offer to read hold queues, with each heartbeat. staying is false in the last
// heartbeat of a server that stops, which ends the offer.
func (s *planScheduler) offerHoldReads(t *tx, staying bool) {
	brokerNames := slices.Sorted(maps.Keys(s.brokers))
	ttl := heartbeatTimeout
	if !staying {
		ttl = 0
	}
	if len(brokerNames) > 0 {
		saveMemo(t, memoHoldReader, s.serverName, t.EncodeRecord(brokerNames), ttl)
		t.SetCounter(counterHoldsReadAt, microsOf(t.Now))
	}
}

// hasHoldReader reports whether any server has recently offered to read holds.
func (t *tx) hasHoldReader() bool {
	return t.Counters[counterHoldsReadAt] > microsOf(t.Now.Add(-heartbeatTimeout))
}

// answerHoldRequests answers the open requests to this server. It takes one at a time, because two reads of a hold
// would hide messages from each other.
func (s *planScheduler) answerHoldRequests(ctx context.Context) error {
	var requests []Memo
	err := s.db.read(ctx, "looking for requests for held messages", func(t *tx) error {
		requests = queryMemos(t, memoHoldRequest, `AND name NOT IN (SELECT name FROM {memos} WHERE kind = $3) ORDER BY until_at`, memoHoldAnswer)
		return nil
	})
	for _, m := range requests {
		if isForThisServer := strings.HasPrefix(m.Key, s.serverName+" "); isForThisServer {
			err = errors.Join(err, s.answerHoldRequest(ctx, m))
		}
	}
	return err
}

func (s *planScheduler) answerHoldRequest(ctx context.Context, memo Memo) error {
	var request holdRequest
	if err := json.Unmarshal([]byte(memo.Value), &request); err != nil {
		return fmt.Errorf("a request for held messages: %w", err)
	}
	readCtx, cancel := context.WithTimeout(ctx, holdReadTimeout)
	defer cancel()
	var answers []holdAnswer
	if request.Erasure != nil {
		answers = s.answerErasure(readCtx, request.Erasure)
	}
	for _, in := range request.Sources {
		answer := s.readHold(readCtx, request, in)
		// A plan's sender knows whether the consumers' reports can reach it from this broker.
		answer.Unreported = !s.newSender().hearsOutcomes(s.brokers[in.Broker])
		answers = append(answers, answer)
	}
	sealed, err := seal(request.ReplyKey, answers)
	if err != nil {
		return fmt.Errorf("an answer with held messages: %w", err)
	}
	return s.db.write(ctx, "answering with held messages", func(t *tx) error {
		// Answer only if the request is still there. Otherwise its asker has left, and would not remove the answer.
		if len(queryMemos(t, memoHoldRequest, `AND name = $3`, memo.Key)) > 0 {
			saveMemo(t, memoHoldAnswer, memo.Key, t.EncodeRecord(sealed), holdReadTimeout)
		}
		return nil
	})
}

// This section reads one hold queue, and finds those that a replay would take. It leaves them all where they are, and
// stores none. Start with [planScheduler.readHold].

// maxHeld is the most messages that a plan takes from one hold. The answer lists them all in one value in the database.
const maxHeld = 100_000

const postponedByHandler = "their handler has asked for the wait"

// heldSearch applies a filter to messages that the store does not have.
type heldSearch struct{ *messageSearch }

// newHeldSearch parses a filter for held messages. It accepts a group that the store does not know, since all its
// messages may be held. To that end it lists the filter's groups in t.heldGroups while parseSearch runs.
func newHeldSearch(t *tx, f Filter) (heldSearch, error) {
	before := t.heldGroups
	defer func() { t.heldGroups = before }()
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

// judge applies the filter to a held message. b has its group and queues, as the [bin] of a stored message would. The
// filter may name groups that the store does not know. unstoredGroups lists those to which the message belongs.
// Conditions on the content of a secret message stay unknown, because the number of matches would give it away.
func (s heldSearch) judge(m *parsedMessage, b *namedBin, rules redact.Rules, isSecret bool) (result filter.Result, unstoredGroups []string) {
	// The filter sees the message without its hidden values.
	visible := s.visiblePart(m, b, rules)
	isInGroup := func(idPrefix string) bool {
		return strings.HasPrefix(b.group, idPrefix) || strings.HasPrefix(b.root, idPrefix)
	}
	result = s.root.Eval(func(c *filter.Node) filter.Result {
		switch {
		case c.Is("state"):
			return filter.If(c.Matches("all", string(Waiting)))
		case c.Is("upto"): // it only bounds the stored messages
			return filter.Yes
		case c.Is("after", "number"): // a held message has no number
			return filter.No
		case c.Is("group") && len(s.groups[c.Value]) == 0 && isInGroup(c.Value):
			unstoredGroups = append(unstoredGroups, c.Value)
			return filter.Yes
		case c.Is("id") && c.Value == heldKey(m):
			return filter.Yes
		case isSecret && !c.Is(binFields...):
			return filter.Unknown
		}
		return visible.Test(c)
	})
	return result, unstoredGroups
}

// holdRead finds the messages of a replay in one hold.
type holdRead struct {
	db     database
	driver broker.Sifter
	asked  holdRequest
	source Source // the queue in which the messages have failed
	hold   string // the name of its hold queue

	batch      []storedMessage // read, and not judged yet
	batchBytes int
	err        error // the first error of flush

	answer     holdAnswer
	leftOut    map[string]int64 // by reason
	oldestAt   int64            // when the oldest of the answer's Messages has failed
	fieldBytes int              // of the bodies whose fields the answer's Rows have
}

func (s *planScheduler) readHold(ctx context.Context, request holdRequest, in Source) holdAnswer {
	driver := s.brokers[in.Broker].scanner()
	r := &holdRead{db: s.db, driver: driver, asked: request, source: in, hold: driver.HoldPlace(in.Queue)}
	r.reset()
	hold := queues.FailureQueue{Name: r.hold, Role: queues.RoleHold, Sources: []string{in.Queue}}
	found, err := contents.HoldsOf(driver).Read(ctx, hold, contents.HoldQuery{
		Begin: r.reset,
		Takes: func(m *broker.Stored) bool {
			r.add(ctx, m)
			return false // nothing is to move now
		},
	})
	r.flush(ctx)
	slices.SortStableFunc(r.answer.Messages, oldestFirst)
	for why, n := range r.leftOut {
		r.answer.leaveOut(n, why)
	}
	slices.SortFunc(r.answer.LeftOut, func(a, b HeldLeftOut) int { return strings.Compare(a.Why, b.Why) })
	r.answer.leaveOut(int64(found.Unread), "they were not read, because their consumer has them or a read has side effects")
	err = errors.Join(err, r.err)
	switch {
	case errors.Is(err, broker.ErrMissing): // without a hold queue, nothing is held
	case errors.Is(err, broker.ErrUnsupported):
		r.answer.LeftOut = append(r.answer.LeftOut, HeldLeftOut{Broker: in.Broker, Queue: in.Queue, Why: "this broker does not show them"})
	case err != nil:
		depth, _ := driver.Depth(ctx, r.hold) // a user who may not read a queue may often count it
		r.answer.leaveOutAsMissed(max(int64(depth.Messages-found.Unread), 0), "the hold could not be read: "+err.Error())
	case found.Unsure:
		r.answer.leaveOutAsMissed(0, moves.HoldWasChanging)
	}
	return r.answer
}

// reset forgets what was read so far. A scan is repeated if a running consumer has disturbed it.
func (r *holdRead) reset() {
	r.batch = nil
	r.batchBytes = 0
	r.answer = holdAnswer{Source: r.source, Titles: map[string]string{}, Examples: map[string]*HeldExample{}}
	r.leftOut = map[string]int64{}
	r.fieldBytes = 0
}

func (r *holdRead) add(ctx context.Context, m *broker.Stored) {
	copied := *m
	copied.Message = new(*m.Message)
	copied.Message.Formats = m.Message.Formats.OfBroker(r.source.Broker)
	r.batch = append(r.batch, storedMessage{Stored: &copied, arrivedAt: time.Now()})
	r.batchBytes += copySize(m)
	if batchLimits.Full(len(r.batch), r.batchBytes) {
		r.flush(ctx)
	}
}

// errRollBackGrouping ends the transaction of flush, so that the groups which it has made are not stored.
var errRollBackGrouping = errors.New("these messages are not stored")

// flush judges the batch. The filter may name a group, and people may have split or joined groups. So flush runs the
// store's own grouping to learn the group of each message, and rolls that back.
func (r *holdRead) flush(ctx context.Context) {
	if len(r.batch) == 0 || r.err != nil {
		return
	}
	parsed := parseMessages(r.batch)
	r.batch = nil
	r.batchBytes = 0
	var chooser heldChooser
	err := r.db.write(ctx, "grouping held messages", func(t *tx) (err error) {
		// The policy's sensitive_keys must apply to each spelling of a queue's name.
		secrets := secretnames.Widen(ctx, secretRule(t), r.driver)
		chooser = heldChooser{holdRead: r, rules: loadPolicy(t).Hide.rules(), checker: moves.New(moves.Config{Secrets: secrets})}
		chooser.search, err = newHeldSearch(t, r.asked.Request.Filter)
		if err != nil {
			return err
		}
		grouper := newMessageGrouper(t, parsed)
		for _, m := range parsed {
			chooser.groups = append(chooser.groups, grouper.followFieldSplits(grouper.groupFor(m, r.source), m))
		}
		return errRollBackGrouping
	})
	if errors.Is(err, errRollBackGrouping) {
		err = chooser.choose(parsed)
	}
	r.err = err
}

// heldChooser decides about each message of one batch, with what flush has read from the store.
type heldChooser struct {
	*holdRead
	search  heldSearch
	rules   redact.Rules // the hidden values
	checker *moves.Checker
	groups  []*groupRecord // one for each message
}

// choose adds each message that matches to the answer, or counts why a replay would not take it.
func (c heldChooser) choose(parsed []*parsedMessage) error {
	actions, err := newActionBuilder(&planRecord{Plan: Plan{Request: c.asked.Request}})
	if err != nil {
		return err
	}
	options := actions.heldOptions(c.source.Queue)
	for i, m := range parsed {
		b := &namedBin{root: c.groups[i].Root, broker: c.source.Broker, drainedQueue: c.hold}
		b.binKey = binKey{group: c.groups[i].ID, queue: c.source.Queue, reason: m.reason()}
		hasFailed := contents.HasFailed(m.Stored)
		isWithheld := hasFailed && !c.checker.TakesHeld(m.Stored)
		matches, unstoredGroups := c.search.judge(m, b, c.rules, isWithheld && c.asked.Lists)
		_, refusal := options.Copy(m.Stored) // builds the copy only to see whether a replay would refuse it
		switch {
		case matches == filter.No:
			continue
		case !hasFailed:
			c.leftOut[postponedByHandler]++
		case isWithheld:
			c.leftOut["they match sensitive_keys, or belong to another namespace"]++
		case matches == filter.Unknown:
			c.leftOut["the filter could not check them"]++
		case c.asked.Lists:
			c.describe(m, b, unstoredGroups)
		case refusal != nil:
			countText(&c.answer.Refused, sanitize(refusal.Error(), maxLine))
		case len(c.answer.Messages) == maxHeld:
			c.leftOut["one plan takes no more from a hold"]++
		default:
			c.describe(m, b, unstoredGroups)
			c.take(m, b.root)
		}
	}
	return nil
}

// describe adds to the answer what people see of a message. unstoredGroups is from [heldSearch.judge].
func (c heldChooser) describe(m *parsedMessage, b *namedBin, unstoredGroups []string) {
	answer := &c.answer
	group := b.root
	if _, known := answer.Titles[group]; !known {
		failure := masked.Of(c.rules, m.Stored).Failure()
		answer.Titles[group] = sanitize(fingerprint.Read(failure).Group(currentRulesVersion).Title, maxLine)
	}
	for _, value := range unstoredGroups {
		if !oneOf(value, answer.Named...) {
			answer.Named = append(answer.Named, value)
		}
	}
	if c.asked.WantsExamples {
		answer.addToExample(group, c.hold, m, c.rules)
	}
	if len(answer.Rows) < c.asked.Rows {
		c.addRow(m, b, c.rules)
	}
}

// take adds a message to those that a replay will send.
func (c heldChooser) take(m *parsedMessage, group string) {
	answer := &c.answer
	failedAt := microsOf(m.failedAt)
	if len(answer.Messages) == 0 || failedAt < c.oldestAt {
		c.oldestAt = failedAt
		answer.Body = shownBody(c.rules, m.Stored)
	}
	digest := digestOfHeld(m.Stored)
	answer.Messages = append(answer.Messages, heldMessage{Digest: digest[:], Group: group, Size: len(m.Message.Body), FailedAt: failedAt})
	answer.Release = sanitize(m.entry.Release, maxName)
}

// oldestFirst orders held messages by their time of failure. The broker's order says nothing about their age: on
// RabbitMQ, reads and sweeps change it.
func oldestFirst(a, b heldMessage) int { return cmp.Compare(a.FailedAt, b.FailedAt) }

// heldDigest identifies a held message. It stays the same when a consumer sends the message back into the hold for
// another wait. A replayed copy that fails gets a new digest.
type heldDigest = [32]byte

// digestOfHeld returns the key under which [triage.Counted] counts a message. Package triage does not export that hash,
// so this counts the one message, and takes the only key.
func digestOfHeld(m *broker.Stored) (digest heldDigest) {
	one := triage.Counted{}
	one.Add(m)
	for key := range one {
		digest = key
	}
	return digest
}

// heldOptions returns the options for replaying held messages to their queue. The replay id is a placeholder, which
// [batchPublisher.sendHeld] replaces for each copy.
func (b *actionBuilder) heldOptions(queue string) triage.ReplayOptions {
	o := b.replay
	o.Queue = queue
	o.ID = replayID{b.ID, b.Secret, 0}.String()
	return o
}
