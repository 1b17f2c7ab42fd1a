package awssqs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
)

// scanWindow is how many messages a scan receives before it visits the first. SQS gives them in no order, so they are
// sorted by their age first.
const scanWindow = 100

// nextWindow takes a window of messages, the oldest first. In a queue of ours it takes more than a limit asks for, to find the
// oldest; where a receive counts as a delivery, it does not.
func (s *scanRun) nextWindow(ctx context.Context) (list []*rawMessage, err error) {
	n := min(scanWindow, s.initialDepth-s.Sum.Seen)
	if !s.broker.names.isOurs(s.queue) {
		n = min(n, s.limit-s.Sum.Seen)
	}
	quiet, failed := time.Now(), false
	for len(list) < n {
		got, _, err := s.broker.client.receive(ctx, receiveRequest{url: s.url, maxMessages: min(maxBatch, n-len(list)), visibility: s.broker.conf.Lease, wait: pollWait})
		if err != nil && (failed || !errors.Is(err, broker.ErrUnreachable)) {
			return nil, err
		}
		failed = err != nil // it may be temporary
		s.lostResponse = s.lostResponse || failed
		list = append(list, s.trackNew(got)...)
		if len(got) > 0 {
			quiet = time.Now()
			continue
		}
		if s.blockedByOwnLeases(len(list)) {
			break
		}
		if over, err := s.exhausted(ctx, time.Since(quiet)); over || err != nil {
			return sortByAge(list), err
		}
	}
	return sortByAge(list), nil
}

// blockedByOwnLeases reports whether waiting is in vain: a FIFO queue counts the rest of a message group, but does not hand
// it out while we have a part. In a hold, a hold poller may have other groups, so the scan stops waiting there only if
// it has gathered something to work on.
func (s *scanRun) blockedByOwnLeases(gathered int) bool {
	switch names := s.broker.names; {
	case !isFIFO(s.url) || s.lostResponse:
		return false
	case names.isOurs(s.queue):
		return names.isHoldQueue(s.queue) && gathered > 0
	}
	return s.leased.size() > 0
}

// trackNew tracks received messages and returns the new ones: standard queues may deliver twice.
func (s *scanRun) trackNew(got []types.Message) (list []*rawMessage) {
	for _, raw := range got {
		l := parseRawMessage(raw, s.broker.conf.KeepEnvelopes)
		if s.leased.add(l) && !s.seen[l.id] {
			s.seen[l.id] = true
			list = append(list, l)
		}
	}
	return list
}

func sortByAge(list []*rawMessage) []*rawMessage {
	slices.SortStableFunc(list, func(a, b *rawMessage) int {
		return cmp.Or(a.sent.Compare(b.sent), cmp.Compare(len(a.sequence), len(b.sequence)), cmp.Compare(a.sequence, b.sequence))
	})
	return list
}

// exhausted decides whether there is nothing more to come. In our own queues it waits a little over two leases for messages
// that others hold, such as the hold poller of held messages. It also waits for messages that SQS may have handed out
// in a lost response.
func (s *scanRun) exhausted(ctx context.Context, quiet time.Duration) (bool, error) {
	a, err := s.broker.client.attributes(ctx, s.url)
	if err != nil {
		return true, err
	}
	left := readyCount(a)
	if s.lostResponse || s.broker.names.isOurs(s.queue) {
		left += inFlightCount(a) - s.leased.size()
	}
	return left <= 0 || quiet > 2*s.broker.conf.Lease+2*pollWait, nil
}
