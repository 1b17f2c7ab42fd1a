package failures

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// This file is the server's side of hold_request.go. A server offers to read hold queues, and answers the requests of
// those who make a plan. Offers, requests and answers are memos.

// offerHoldReads renews this server's offer to read hold queues, with each heartbeat. staying is false in the last
// heartbeat of a server that stops, which ends the offer.
func (s *planScheduler) offerHoldReads(t *tx, staying bool) {
	var brokerNames []string
	for name, b := range s.brokers {
		if _, can := b.unwrapped().(holdDriver); can {
			brokerNames = append(brokerNames, name)
		}
	}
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
	for _, in := range request.Sources {
		answer := s.readHold(readCtx, request, in)
		// A plan's sender knows whether the consumers' reports can reach it from this broker.
		answer.Unreported = !s.newSender().hearsOutcomes(s.brokers[in.Broker])
		answers = append(answers, answer)
	}
	return s.db.write(ctx, "answering with held messages", func(t *tx) error {
		// Answer only if the request is still there. Otherwise its asker has left, and would not remove the answer.
		if len(queryMemos(t, memoHoldRequest, `AND name = $3`, memo.Key)) > 0 {
			saveMemo(t, memoHoldAnswer, memo.Key, t.EncodeRecord(answers), holdReadTimeout)
		}
		return nil
	})
}
