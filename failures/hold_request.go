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

// Held messages are on the broker, and whoever makes a plan may have only the database. So a server reads the holds, and
// the two exchange memos. Only a server that can return held messages answers, so no plan counts any that nobody would send.

const (
	memoHoldReader  = "hold reader"  // by server: the brokers whose holds it reads
	memoHoldRequest = "hold request" // by server and id
	memoHoldAnswer  = "hold answer"  // likewise

	counterHoldRequests = "hold_requests"
	counterHoldsReadAt  = "holds_read_at" // the last heartbeat of a reader, in microseconds

	holdReadTimeout    = 3 * time.Minute // on SQS, a consumer hides a held message for one minute at a time
	holdAnswerInterval = 50 * time.Millisecond
)

// holdRequest asks one server for the held messages that a replay would take.
type holdRequest struct {
	Request Request
	Sources []Source

	WantsExamples bool
}

// holdAnswer is what a replay would take from the hold of one queue.
type holdAnswer struct {
	Source   Source
	Messages []heldMessage
	Titles   map[string]string // of their groups, masked
	Named    []string          // the filter's groups that have some of them
	Refused  map[string]int64
	LeftOut  []HeldLeftOut

	Release string // in which the last of them has failed
	Body    string // of the first, masked

	// Unreported is true if no report on their copies can reach the plan. A copy that fails goes back into the hold, where
	// the plan does not see it either. So a trial could only wait.
	Unreported bool `json:",omitempty"`

	Examples map[string]*HeldExample // by group
}

type heldMessage struct {
	Digest []byte
	Group  string
	Size   int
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
	counts  map[Source]int64  // as a server has last counted, or 0
	readers map[string]string // a server for each broker

	whyNoReader string // for a broker that has none
}

// selectsHeld reports whether a filter can select messages that have no number.
func (f Filter) selectsHeld() bool {
	states, err := f.States()
	return err == nil && oneOf(Waiting, states...) && len(f.Values("number"))+len(f.Values("after")) == 0
}

// surveyHolds goes beyond the servers' counts, which are some seconds old: it adds the queues that the filter names, and
// those in which Holdfast has parked its matches.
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
		s, err := newHeldSearch(t, f)
		if err != nil {
			return err
		}
		candidates := slices.Concat(parkingSources(t, f), survey.namedSources(f))
		for in := range counts {
			candidates = append(candidates, in)
		}
		for _, in := range candidates {
			if t.scope.has(in) && s.mayMatchIn(in) {
				survey.counts[in] = counts[in]
				s.bins[int64(len(s.bins))] = &namedBin{bin: bin{binKey: binKey{queue: in.Queue}}, broker: in.Broker}
			}
		}
		return s.checkBodyAccess(t)
	})
	return survey, err
}

func (s holdSurvey) namedSources(f Filter) (all []Source) {
	for _, queue := range f.namedQueues() {
		for name := range s.readers {
			all = append(all, Source{name, queue})
		}
	}
	return all
}

func parkingSources(t *tx, f Filter) (all []Source) {
	s, err := newSearch(t, f)
	if err != nil { // all messages of its group may be held
		return nil
	}
	for _, b := range s.bins {
		if broker.Reason(b.reason).Valid() && b.queue != "" {
			all = append(all, b.source())
		}
	}
	return all
}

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

// findHeld returns an answer for each hold that may have messages of a replay, in the order of the queues.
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
		a := holdAnswer{Source: in}
		switch reader := survey.readers[in.Broker]; {
		case r.edits() || r.Queue != "":
			a.leaveOut(count, "a plan does not change or redirect them", false)
		case reader == "":
			a.leaveOut(count, survey.whyNoReader, count > 0)
		default:
			byReader[reader] = append(byReader[reader], in)
			continue
		}
		all = append(all, a)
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
	slices.SortFunc(all, func(a, b holdAnswer) int {
		return cmp.Or(cmp.Compare(a.Source.Queue, b.Source.Queue), cmp.Compare(a.Source.Broker, b.Source.Broker))
	})
	return all, nil
}

func (s holdSurvey) unread(sources []Source, why error) (all []holdAnswer) {
	for _, in := range sources {
		a := holdAnswer{Source: in}
		a.leaveOut(s.counts[in], "the hold could not be read: "+why.Error(), true)
		all = append(all, a)
	}
	return all
}

var errNoHoldAnswer = errors.New("holdfast serve did not answer")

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
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	_ = db.write(last, "ending a request for held messages", func(t *tx) error { // or else they expire
		t.Exec(`DELETE FROM {memos} WHERE kind = ANY($1) AND (name = $2 OR until_at <= $3)`,
			[]string{memoHoldReader, memoHoldRequest, memoHoldAnswer}, key, microsOf(t.Now))
		return nil
	})
	return answers, err
}

func saveMemo(t *tx, kind, key, value string, lasts time.Duration) {
	t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Replace: "until_at value"}, kind, key, microsOf(t.Now.Add(lasts)), value)
}

// offerHoldReads is part of a server's heartbeat.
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

func (t *tx) hasHoldReader() bool {
	return t.Counters[counterHoldsReadAt] > microsOf(t.Now.Add(-heartbeatTimeout))
}

// answerHoldRequests takes one request at a time, because two reads of a hold would hide messages from each other.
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

func (s *planScheduler) answerHoldRequest(ctx context.Context, m Memo) error {
	var request holdRequest
	if err := json.Unmarshal([]byte(m.Value), &request); err != nil {
		return fmt.Errorf("a request for held messages: %w", err)
	}
	reading, cancel := context.WithTimeout(ctx, holdReadTimeout)
	defer cancel()
	var answers []holdAnswer
	for _, in := range request.Sources {
		a := s.readHold(reading, request, in)
		a.Unreported = !s.newSender().hearsOutcomes(s.brokers[in.Broker])
		answers = append(answers, a)
	}
	return s.db.write(ctx, "answering with held messages", func(t *tx) error {
		if len(queryMemos(t, memoHoldRequest, `AND name = $3`, m.Key)) > 0 { // otherwise nobody would remove the answer
			saveMemo(t, memoHoldAnswer, m.Key, t.EncodeRecord(answers), holdReadTimeout)
		}
		return nil
	})
}
