package awssqs

// SQS cannot show a message without delivering it. So package sift scans a queue for an operator by receiving its
// messages and keeping them hidden ("leased") until it has decided on them. This file makes the calls for that, and
// decides when a scan has seen everything, which SQS never says.

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

type (
	received = sift.Received[*rawMessage]
	picked   = sift.Selected[*rawMessage]
)

// leaseQueue implements [sift.LeaseQueue].
type leaseQueue struct {
	storedReader
	url          string
	lostResponse atomic.Bool // a receive may have hidden messages unseen; the SDK repeated it, so no error shows that
}

func (q *leaseQueue) Receive(ctx context.Context, most int, wait time.Duration) (list []received, err error) {
	b := q.broker
	if err := b.checkOpen(); err != nil {
		return nil, err
	}
	got, age, err := b.client.receive(ctx, receiveRequest{
		url: q.url, maxMessages: most, visibility: b.conf.Lease, wait: wait,
		onLostResponse: func() { q.lostResponse.Store(true) },
	})
	for _, raw := range got {
		msg := parseRawMessage(raw, b.conf.KeepEnvelopes)
		b.client.clock.observe(msg.sent)
		m := received{Message: msg, ID: msg.id, Receipt: msg.receipt, Size: len(msg.body), Sent: msg.sent, Sequence: msg.sequence, LeasedAt: time.Now().Add(-age)}
		if msg.packed.Parked > 0 && b.names.isCompanion(q.queue, b.names.parked) {
			m.FirstSent = time.UnixMilli(msg.packed.Parked)
		}
		list = append(list, m)
	}
	return list, err
}

func (q *leaseQueue) Extend(ctx context.Context, receipts []string, d time.Duration) []error {
	changes := make([]visibilityChange, len(receipts))
	for i, receipt := range receipts {
		changes[i] = visibilityChange{receipt, ceilSeconds(d)}
	}
	return q.broker.client.changeVisibility(ctx, q.url, changes)
}

// Delete deletes messages. A queue that was deleted meanwhile is no error: the scan must go on, because the messages
// that it has received exist nowhere else.
func (q *leaseQueue) Delete(ctx context.Context, receipts []string) []error {
	errs := q.broker.client.deleteBatch(ctx, q.url, receipts)
	for i, err := range errs {
		if errors.Is(err, broker.ErrMissing) {
			errs[i] = nil
		}
	}
	return errs
}

// scanSource implements [sift.Source].
type scanSource struct {
	leaseQueue
	counted int  // SQS's count of messages when the scan began, with the hidden ones
	grouped bool // a FIFO queue whose messages share groups
	native  bool // the caller wants [broker.Stored.Native] for every message

	highestCount int       // the highest receive count seen
	hiddenAt     time.Time // when Exhausted last decided to wait for hidden messages
}

// Read converts a message for the operator. It adds the original SQS form (Native) if the caller wants it, or if
// encoding the decoded message again might not reproduce it.
func (s *scanSource) Read(ctx context.Context, msg *rawMessage) (*broker.Stored, error) {
	s.highestCount = max(s.highestCount, msg.receiveCount)
	m, err := s.toStored(ctx, msg)
	if err == nil && (s.native || msg.changesIfReencoded()) {
		m.Native, err = nativeFields(msg, m.Message)
	}
	return m, err
}

const (
	// confirmingEmpties is how many empty long polls in a row end a scan that has found as many messages as SQS counted.
	// Any other scan needs twice as many, or quietTimeout.
	confirmingEmpties = 4
	quietTimeout      = 5 * pollWait
)

// matchesCount reports whether the scan has found as many messages as SQS counted. It does not trust a count of zero,
// which a queue keeps for a while after its first messages.
func (s *scanSource) matchesCount(q sift.Quiet) bool { return q.Found > 0 && q.Found == s.counted }

// quietEnough reports whether the receives have brought nothing new for long enough. q describes that quiet period: how
// long it has lasted (For), its rounds of parallel receives, and their empty answers.
func (s *scanSource) quietEnough(q sift.Quiet) bool {
	confirmed := s.matchesCount(q) && q.Empty >= confirmingEmpties
	timedOut := q.For >= quietTimeout && q.Rounds >= confirmingEmpties
	return confirmed || q.Empty >= 2*confirmingEmpties || timedOut
}

// Exhausted reports whether the scan is over. doubt tells the operator why messages may have been missed. A receive can
// be empty despite a backlog, and SQS's counts lag, so it trusts neither alone.
func (s *scanSource) Exhausted(ctx context.Context, q sift.Quiet) (over bool, doubt string, err error) {
	if !s.quietEnough(q) {
		return false, "", nil
	}
	attrs, err := s.broker.client.attributes(ctx, s.url)
	if err != nil {
		return true, "", err
	}
	// Estimate in two ways how many messages the scan has missed, and take the lower. notLeased is what SQS counts
	// besides the messages that the scan still hides. That may include those that the scan has removed, so notFound
	// compares with all that it has found.
	notLeased := readyCount(attrs) + inFlightCount(attrs) - q.Leased
	notFound := max(s.counted, notLeased) - q.Found
	missing := min(notLeased, notFound)
	doubt = fmt.Sprintf("SQS counts about %d more than it handed out: ", missing)
	blocked := s.grouped && q.Leased > 0 // the messages that the scan hides block the rest of their FIFO groups
	lostResponse := q.LostResponse || s.lostResponse.Load()
	switch hidden := inFlightCount(attrs) > q.Leased; {
	case missing <= 0 && q.Empty == 0: // no receive was empty: each had only duplicates or later arrivals, or failed
		return true, "new messages kept arriving, and may have crowded out older ones", nil
	case missing <= 0 && lostResponse && !s.matchesCount(q):
		return true, "an answer of SQS was lost, and its messages stay hidden for a while", nil
	case missing <= 0:
		return true, "", nil
	// More messages are hidden than the scan has, so wait for them. Those of a lost response reappear after one lease,
	// and those that a consumer hides in a hold queue after two.
	case hidden && (lostResponse || s.broker.names.isParkedOrHold(s.queue)):
		s.hiddenAt = time.Now()
		return q.For > 2*s.broker.conf.Lease+quietTimeout, doubt + "another client has them", nil
	case blocked:
		return true, doubt + "a FIFO queue shows ten messages of a group at most, until those are removed", nil
	}
	quiet := min(q.For, time.Since(s.hiddenAt)) // after that wait, allow time to receive the messages that have reappeared
	return quiet >= quietTimeout, doubt + "another client has them, they are delayed, or the count is a minute behind", nil
}

// InOrder reports whether the copy of p must keep its order, which only a FIFO queue can.
func (*scanSource) InOrder(p picked) bool { return isFIFO(p.Action.Target.Queue) }

// Send sends the copies in one batch for each target. A copy has several forms, from the most complete to the smallest.
// If SQS rejects the first, the others are tried in turn.
func (s *scanSource) Send(ctx context.Context, batch []picked) []error {
	errs := make([]error, len(batch))
	forms := make([][]*outgoing, len(batch))
	byURL := map[string][]int{} // indexes into batch
	for i, p := range batch {
		var url string
		url, forms[i], errs[i] = s.prepare(ctx, p)
		if errs[i] == nil {
			byURL[url] = append(byURL[url], i)
		}
	}
	for url, indexes := range byURL {
		var list []*outgoing
		for _, i := range indexes {
			list = append(list, forms[i][0])
		}
		for n, err := range s.broker.client.sendBatch(ctx, url, list) {
			i := indexes[n]
			errs[i] = err
			if isMessageRejected(err) && len(forms[i]) > 1 {
				errs[i] = s.broker.client.sendFirstAccepted(ctx, url, forms[i][1:]...)
			}
		}
	}
	return errs
}

// prepare returns where the copy of p goes, and its forms, from the most complete to the smallest.
func (s *scanSource) prepare(ctx context.Context, p picked) (url string, forms []*outgoing, err error) {
	switch {
	case p.Action.Verb == broker.VerbReply:
		return "", nil, errNoReplies
	case p.Action.Target.Queue == "": // the action asks for the message's origin, which a producer can forge
		// An empty target means "back to where it came from", and only the message itself says where that is.
		return "", nil, errNoOrigins
	}
	if url, err = s.broker.resolveTarget(ctx, p.Action.Target); err == nil {
		forms, err = s.broker.copiesForAction(p.Message, p.Stored, p.Action, url)
	}
	return url, forms, err
}
