package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// A replay can also take "held" messages, which wait in a hold queue on the broker after their last attempt. Whoever makes
// the plan may have only the database. So they ask a server to read the hold queues, by way of memos: records in the
// database that expire. Only a server that can also send held messages offers that, so no plan counts any that nobody
// would send.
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
	Titles   map[string]string // of their groups, by id, masked
	Named    []string          // the group ids in the filter that match held messages, and that the store does not know
	Refused  map[string]int64  // the matching messages that a replay refuses, by reason
	LeftOut  []HeldLeftOut

	Release string // in which the last of Messages has failed
	Body    string // of the first of Messages, masked

	// Unreported is true if no consumer's report on their copies can reach the plan. A copy that fails goes back into
	// the hold, where the plan does not see it either. So a trial would learn nothing, and they get none.
	Unreported bool `json:",omitempty"`

	Examples map[string]*HeldExample // by group
}

type heldMessage struct {
	Digest []byte
	Group  string
	Size   int // of its body
}

func (a *holdAnswer) leaveOut(count int64, why string, missed bool) {
	if count > 0 || missed {
		a.LeftOut = append(a.LeftOut, HeldLeftOut{
			Broker: a.Source.Broker, Queue: a.Source.Queue, Count: count, Why: sanitize(why, maxLine), Missed: missed, Postponed: why == postponedByHandler,
		})
	}
}

// holdSurvey says which holds may have messages of a filter, and who can read them.
type holdSurvey struct {
	counts  map[Source]int64  // the queues to ask about, with their held messages at a server's last count, or 0
	readers map[string]string // the name of a server, by the broker whose holds it offers to read

	whyNoReader string // what to tell a person about a broker that has none
}

// selectsHeld reports whether a filter can select held messages. They count as [Waiting], and have no number.
func (f Filter) selectsHeld() bool {
	states, err := f.States()
	return err == nil && oneOf(Waiting, states...) && len(f.Values("number"))+len(f.Values("after")) == 0
}

// surveyHolds finds the queues whose holds may have messages of a filter. The servers count held messages, but those
// counts are some seconds old. So it adds the queues that the filter names, and those from which Holdfast has parked
// matching messages.
func surveyHolds(ctx context.Context, db database, f Filter) (survey holdSurvey, err error) {
	counts := map[Source]int64{}
	err = db.lasting().read(ctx, "counting held messages", func(t *tx) error {
		for in, q := range loadSources(t, t.Now) {
			if held := max(q.Track.Held, q.Track.HeldFailed.Failed); held > 0 { // Pub/Sub gives only the second number
				counts[Source(in)] = held
			}
		}
		return nil
	})
	if err != nil {
		return survey, err
	}
	err = db.read(ctx, "looking for holds", func(t *tx) error {
		survey = holdSurvey{counts: map[Source]int64{}, readers: loadHoldReaders(t), whyNoReader: whyNoHoldReader(t)}
		search, err := newHeldSearch(t, f)
		if err != nil {
			return err
		}
		candidates := slices.Concat(parkingSources(t, f), survey.namedSources(f))
		for in := range counts {
			candidates = append(candidates, in)
		}
		for _, in := range candidates {
			if t.scope.has(in) && search.mayMatchIn(in) {
				survey.counts[in] = counts[in]
				search.bins[int64(len(search.bins))] = &namedBin{bin: bin{binKey: binKey{queue: in.Queue}}, broker: in.Broker}
			}
		}
		return search.checkBodyAccess(t)
	})
	return survey, err
}

// namedSources returns each queue that the filter names, on each broker that has a reader.
func (s holdSurvey) namedSources(f Filter) (all []Source) {
	for _, queue := range f.namedQueues() {
		for brokerName := range s.readers {
			all = append(all, Source{brokerName, queue})
		}
	}
	return all
}

// parkingSources returns the queues in which a consumer of Holdfast has parked stored messages that may match the
// filter.
func parkingSources(t *tx, f Filter) (all []Source) {
	s, err := newSearch(t, f)
	if err != nil { // the filter may name a group that has only held messages
		return nil
	}
	for _, b := range s.bins {
		if broker.Reason(b.reason).Valid() && b.queue != "" {
			all = append(all, b.source())
		}
	}
	return all
}

// mayMatchIn reports whether the filter's conditions on queue, broker and team allow a message of this queue.
func (s heldSearch) mayMatchIn(in Source) bool {
	b := &namedBin{bin: bin{binKey: binKey{queue: in.Queue}}, broker: in.Broker}
	return s.allows(func(c *filter.Node) bool { return s.binMatches(c, b) }, "queue", "broker", "team")
}

func loadHoldReaders(t *tx) map[string]string {
	readers := map[string]string{}
	for _, m := range queryMemos(t, memoHoldReader, `ORDER BY until_at`) { // the latest heartbeat wins
		var brokers []string
		t.noteDamage(memoHoldReader, json.Unmarshal([]byte(m.Value), &brokers))
		for _, name := range brokers {
			readers[name] = m.Key
		}
	}
	return readers
}

// whyNoHoldReader says why no server offers to read the held messages of a broker. A server renews its offer with a write,
// so the offer also lapses while the database is read-only.
func whyNoHoldReader(t *tx) string {
	if !t.HasHeldItems() {
		return "the store's tables are too old for held messages: run holdfast store migrate"
	}
	return "only holdfast serve can read them, and none has offered to: check that it runs, can write to the database, and is up to date"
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
		switch reader := survey.readers[in.Broker]; {
		case r.edits() || r.Queue != "":
			answer.leaveOut(count, "a plan does not change or redirect them", false)
		case reader == "":
			answer.leaveOut(count, survey.whyNoReader, count > 0)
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
			answers = survey.unread(sources, err)
		}
		all = append(all, answers...)
	}
	slices.SortFunc(all, func(answer, b holdAnswer) int {
		return cmp.Or(cmp.Compare(answer.Source.Queue, b.Source.Queue), cmp.Compare(answer.Source.Broker, b.Source.Broker))
	})
	return all, nil
}

// unread returns the answers for holds that a server has failed to read.
func (s holdSurvey) unread(sources []Source, why error) (all []holdAnswer) {
	for _, in := range sources {
		a := holdAnswer{Source: in}
		a.leaveOut(s.counts[in], "the hold could not be read: "+why.Error(), true)
		all = append(all, a)
	}
	return all
}

var errNoHoldAnswer = errors.New("holdfast serve did not answer")

// askHoldReader sends a request to the server named reader, and polls for its answer. It gives up when the request
// expires, or the server's offer does.
func askHoldReader(ctx context.Context, db database, reader string, request holdRequest) (answers []holdAnswer, err error) {
	key := reader + " " + randomToken()
	err = db.write(ctx, "asking for held messages", func(t *tx) error {
		saveMemo(t, memoHoldRequest, key, t.EncodeRecord(request), holdReadTimeout+heartbeatTimeout)
		t.NextID(counterHoldRequests)
		return nil
	})
	for answered := false; err == nil && !answered && wait.Sleep(ctx, holdAnswerInterval); {
		err = db.read(ctx, "waiting for held messages", func(t *tx) error {
			asked := len(queryMemos(t, memoHoldRequest, `AND name = $3`, key)) > 0
			for _, m := range queryMemos(t, memoHoldAnswer, `AND name = $3`, key) {
				answered = true
				return json.Unmarshal([]byte(m.Value), &answers)
			}
			if !asked || len(queryMemos(t, memoHoldReader, `AND name = $3`, reader)) == 0 {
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

func saveMemo(t *tx, kind, key, value string, lasts time.Duration) {
	t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Replace: "until_at value"}, kind, key, microsOf(t.Now.Add(lasts)), value)
}

// offerHoldReads renews this server's offer to read holds, with each heartbeat. If the server is not staying, the offer
// ends.
func (s *planScheduler) offerHoldReads(t *tx, staying bool) {
	var names []string
	for name, b := range s.brokers {
		if _, can := b.unwrapped().(holdDriver); can {
			names = append(names, name)
		}
	}
	lasts := heartbeatTimeout
	if !staying {
		lasts = 0
	}
	if len(names) > 0 && t.HasHeldItems() {
		saveMemo(t, memoHoldReader, s.serverName, t.EncodeRecord(names), lasts)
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
		if strings.HasPrefix(m.Key, s.serverName+" ") {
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
	reading, cancel := context.WithTimeout(ctx, holdReadTimeout)
	defer cancel()
	var answers []holdAnswer
	for _, in := range request.Sources {
		answer := s.readHold(reading, request, in)
		answer.Unreported = !s.newSender().hearsOutcomes(s.brokers[in.Broker])
		answers = append(answers, answer)
	}
	return s.db.write(ctx, "answering with held messages", func(t *tx) error {
		if len(queryMemos(t, memoHoldRequest, `AND name = $3`, memo.Key)) > 0 { // otherwise the asker has left, and would not remove the answer
			saveMemo(t, memoHoldAnswer, memo.Key, t.EncodeRecord(answers), holdReadTimeout)
		}
		return nil
	})
}
