package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// A replay can also take held messages. Whoever makes the plan may have only the database. So they ask a server to read
// the hold queues, by way of memos. A server offers to read them only if it can also replay them. So no plan includes
// held messages that nobody would send.
//
// This file asks, starting with [findHeld]. hold_answer.go is the server's side.

const (
	// The kinds of memos.
	memoHoldReader  = "hold reader"  // a server's offer, under its name: the brokers whose holds it reads
	memoHoldRequest = "hold request" // a [holdRequest], under the server's name and a random id
	memoHoldAnswer  = "hold answer"  // a list of [holdAnswer], under the key of the request

	counterHoldRequests = "hold_requests" // grows with each request; servers poll it
	counterHoldsReadAt  = "holds_read_at" // the last heartbeat of a server with an offer, in microseconds

	holdReadTimeout    = 3 * time.Minute       // long, because on SQS a consumer hides a held message for a minute at a time
	holdAnswerInterval = 50 * time.Millisecond // how often each side polls for the other's memo
)

// holdRequest asks one server for the held messages that a replay would take.
type holdRequest struct {
	Request Request
	Sources []Source // the queues whose holds to read

	WantsExamples bool // see [HeldExample]
}

// holdAnswer is what a replay would take from the hold of one queue.
type holdAnswer struct {
	Source   Source
	Messages []heldMessage
	Titles   map[string]string // of their groups, by id, without hidden values
	Named    []string          // the group ids in the filter that match held messages, and that the store does not know
	Refused  map[string]int64  // the matching messages that a replay refuses, by reason
	LeftOut  []HeldLeftOut

	Release string // the service's release in which the last of Messages has failed
	Body    string // of the first of Messages, without hidden values

	// Unreported is true if the plan cannot get the consumer's reports on the replayed copies. It would not see a copy
	// that fails either, because that goes back into the hold. A [Trial], the gradual start of a replay, would then
	// learn nothing, so these messages get none.
	Unreported bool `json:",omitempty"`

	Examples map[string]*HeldExample // by group
}

type heldMessage struct {
	Digest []byte
	Group  string
	Size   int // of its body
}

// leaveOut records held messages that a replay does not take, if there are any.
func (a *holdAnswer) leaveOut(count int64, why string) {
	if count > 0 {
		a.LeftOut = append(a.LeftOut, a.describeLeftOut(count, why))
	}
}

// leaveOutAsMissed records held messages that a replay should take, but cannot. count is 0 if it is not known.
func (a *holdAnswer) leaveOutAsMissed(count int64, why string) {
	missed := a.describeLeftOut(count, why)
	missed.Missed = true
	a.LeftOut = append(a.LeftOut, missed)
}

func (a *holdAnswer) describeLeftOut(count int64, why string) HeldLeftOut {
	return HeldLeftOut{
		Broker: a.Source.Broker, Queue: a.Source.Queue, Count: count, Why: sanitize(why, maxLine), Postponed: why == postponedByHandler,
	}
}

// selectsHeld reports whether a filter can select held messages. They count as [Waiting], and have no number.
func (f Filter) selectsHeld() bool {
	states, err := f.States()
	needsNumber := len(f.Values("number")) > 0 || len(f.Values("after")) > 0
	return err == nil && oneOf(Waiting, states...) && !needsNumber
}

// findHeld returns an answer for each hold that may have messages of a replay, sorted by queue. For a hold that is not
// read, the answer says why.
func findHeld(ctx context.Context, db database, request holdRequest) (all []holdAnswer, err error) {
	r := request.Request
	if !r.IncludeHeld || r.Kind != Replay || !r.Filter.selectsHeld() {
		return nil, nil
	}
	survey, err := surveyHolds(ctx, db, r.Filter)
	if err != nil {
		return nil, err
	}
	byReader := map[string][]Source{}
	for in, count := range survey.counts {
		answer := holdAnswer{Source: in}
		reader := survey.readers[in.Broker]
		switch {
		case r.edits() || r.Queue != "":
			answer.leaveOut(count, "a plan does not change or redirect them")
		case reader == "":
			if count > 0 {
				answer.leaveOutAsMissed(count, whyNoHoldReader)
			}
		default:
			byReader[reader] = append(byReader[reader], in)
			continue
		}
		all = append(all, answer)
	}
	for reader, sources := range byReader {
		request.Sources = sources
		answers, err := askHoldReader(ctx, db, reader, request)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err != nil {
			answers = survey.answersForFailedRead(sources, err)
		}
		all = append(all, answers...)
	}
	slices.SortFunc(all, func(a, b holdAnswer) int {
		return cmp.Or(cmp.Compare(a.Source.Queue, b.Source.Queue), cmp.Compare(a.Source.Broker, b.Source.Broker))
	})
	return all, nil
}

var errNoHoldAnswer = errors.New("holdfast serve did not answer")

// askHoldReader sends a request to the server named reader, and polls for its answer. It gives up when the request
// expires, or the server's offer does.
func askHoldReader(ctx context.Context, db database, reader string, request holdRequest) (answers []holdAnswer, err error) {
	key := reader + " " + randomToken()
	err = db.write(ctx, "asking for held messages", func(t *tx) error {
		saveMemo(t, memoHoldRequest, key, t.EncodeRecord(request), holdReadTimeout+heartbeatTimeout)
		t.NextID(counterHoldRequests) // servers poll this counter to notice a request
		return nil
	})
	answered := false
	for err == nil && !answered {
		if !wait.Sleep(ctx, holdAnswerInterval) {
			break
		}
		err = db.read(ctx, "waiting for held messages", func(t *tx) error {
			isRequestOpen := len(queryMemos(t, memoHoldRequest, `AND name = $3`, key)) > 0
			for _, m := range queryMemos(t, memoHoldAnswer, `AND name = $3`, key) {
				answered = true
				return json.Unmarshal([]byte(m.Value), &answers)
			}
			if !isRequestOpen || len(queryMemos(t, memoHoldReader, `AND name = $3`, reader)) == 0 {
				return errNoHoldAnswer
			}
			return nil
		})
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	_ = db.write(cleanup, "ending a request for held messages", func(t *tx) error { // if this fails, the memos expire
		t.Exec(`DELETE FROM {memos} WHERE kind = ANY($1) AND (name = $2 OR until_at <= $3)`,
			[]string{memoHoldReader, memoHoldRequest, memoHoldAnswer}, key, microsOf(t.Now))
		return nil
	})
	return answers, err
}

// saveMemo stores or replaces a memo, which expires after ttl.
func saveMemo(t *tx, kind, key, value string, ttl time.Duration) {
	t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Replace: "until_at value"}, kind, key, microsOf(t.Now.Add(ttl)), value)
}
