package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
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
	memoHoldAnswer  = "hold answer"  // a sealed list of [holdAnswer], under the key of the request

	counterHoldRequests = "hold_requests" // grows with each request; servers poll it
	counterHoldsReadAt  = "holds_read_at" // the last heartbeat of a server with an offer, in microseconds

	holdReadTimeout    = 3 * time.Minute       // long, because on SQS a consumer hides a held message for a minute at a time
	holdAnswerInterval = 50 * time.Millisecond // how often each side polls for the other's memo
)

// holdRequest asks one server for the held messages that a replay would take.
type holdRequest struct {
	ReplyKey []byte         // the public key for which the answers are encrypted
	Erasure  *sealedMessage `json:",omitempty"` // an [erasureCheck], instead of all that follows

	Request Request
	Sources []Source // the queues whose holds to read

	WantsExamples bool // see [HeldExample]

	// Lists asks for all failed messages that match, also those that a replay would refuse. The answer counts them in
	// its Examples, and has no Messages. Rows is how many of them it describes. With Opens, it has the one message whole.
	Lists bool `json:",omitempty"`
	Rows  int  `json:",omitempty"`
	Opens bool `json:",omitempty"`
}

// holdAnswer is what a replay would take from the hold of one queue.
type holdAnswer struct {
	// These are the whole answer to an erasure.
	Leftovers []Leftover       `json:",omitempty"`
	Findings  *erasureFindings `json:",omitempty"`

	Source   Source
	Messages []heldMessage     // the oldest first
	Titles   map[string]string // of their groups, by id, without hidden values
	Named    []string          // the group ids in the filter that match held messages, and that the store does not know
	Refused  map[string]int64  // the matching messages that a replay refuses, by reason
	LeftOut  []HeldLeftOut

	Release string // the service's release in which one of Messages has failed
	Body    string // of the first of Messages, without hidden values

	// Unreported is true if the plan cannot get the consumer's reports on the replayed copies. It would not see a copy
	// that fails either, because that goes back into the hold. A [Trial], the gradual start of a replay, would then
	// learn nothing, so these messages get none.
	Unreported bool `json:",omitempty"`

	Examples map[string]*HeldExample // by group

	// These answer Rows and Opens of the request.
	Rows                 []HeldMessage `json:",omitempty"`
	Envelope, OpenedBody []byte        `json:",omitempty"`

	wasRead bool // it comes from a server
}

const whyNotEdited = "a plan does not change or redirect them"

// allLeftOut turns the answer to a list into that for a plan which can take none of its messages.
func (a *holdAnswer) allLeftOut() holdAnswer {
	var n int64
	for _, example := range a.Examples {
		n += example.Count
	}
	for _, leftOut := range a.LeftOut {
		if !leftOut.Postponed {
			n += leftOut.Count
		}
	}
	answer := holdAnswer{Source: a.Source, Named: a.Named}
	answer.leaveOut(n, whyNotEdited)
	return answer
}

type heldMessage struct {
	Digest   []byte
	Group    string
	Size     int   // of its body
	FailedAt int64 // in microseconds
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

func (r *Request) mayTakeHeld() bool {
	return r.IncludeHeld && r.Kind == Replay && r.Filter.selectsHeld()
}

// findHeld returns an answer for each hold that may have messages of a replay, sorted by queue. For a hold that is not
// read, the answer says why.
func findHeld(ctx context.Context, db database, request holdRequest) (all []holdAnswer, err error) {
	r := request.Request
	if !r.mayTakeHeld() {
		return nil, nil
	}
	survey, err := surveyHolds(ctx, db, r.Filter)
	if err != nil {
		return nil, err
	}
	takesNone := r.edits() || r.Queue != ""
	if takesNone { // it says how many it leaves out, and only a read shows which of them match
		request = listRequest(r.Filter)
	}
	byReader := map[string][]Source{}
	for in, count := range survey.counts {
		reader := survey.readers[in.Broker]
		if reader == "" {
			all = append(all, answerWithoutReader(in, count))
		} else if count > 0 || !takesNone {
			byReader[reader] = append(byReader[reader], in)
		}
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
	for i := 0; takesNone && i < len(all); i++ {
		all[i] = all[i].allLeftOut()
	}
	slices.SortFunc(all, func(a, b holdAnswer) int {
		return cmp.Or(cmp.Compare(a.Source.Queue, b.Source.Queue), cmp.Compare(a.Source.Broker, b.Source.Broker))
	})
	return all, nil
}

// answerWithoutReader is the answer for a hold that no server offers to read. count is a server's last count of it.
func answerWithoutReader(in Source, count int64) holdAnswer {
	answer := holdAnswer{Source: in}
	if count > 0 {
		answer.leaveOutAsMissed(count, whyNoHoldReader)
	}
	return answer
}

var errNoHoldAnswer = errors.New("holdfast serve did not answer")

// askHoldReader sends a request to the server named reader, and polls for its answer. It gives up when the request
// expires, or the server's offer does.
func askHoldReader(ctx context.Context, db database, reader string, request holdRequest) ([]holdAnswer, error) {
	answers, _, err := exchangeWithReader(ctx, db, reader, request)
	return answers, err
}

// exchangeWithReader is [askHoldReader], and also returns the server's public key.
func exchangeWithReader(ctx context.Context, db database, reader string, request holdRequest) (answers []holdAnswer, serverKey []byte, err error) {
	own, err := sealingKey()
	if err != nil {
		return nil, nil, err
	}
	request.ReplyKey = own.PublicKey().Bytes()
	var sealed sealedMessage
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
				return json.Unmarshal([]byte(m.Value), &sealed)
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
	if err == nil && answered {
		err = sealed.open(&answers)
	}
	for i := range answers {
		answers[i].wasRead = true
	}
	return answers, sealed.Key, err
}

// saveMemo stores or replaces a memo, which expires after ttl.
func saveMemo(t *tx, kind, key, value string, ttl time.Duration) {
	t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Replace: "until_at value"}, kind, key, microsOf(t.Now.Add(ttl)), value)
}

// Before a replay asks a server to read holds (see [findHeld]), this section finds out from the database which ones are
// worth reading, and which server can do it.

// holdSurvey says which holds may have messages of a filter, and who can read them.
type holdSurvey struct {
	counts  map[Source]int64  // the queues to ask about, each with a server's last count of its held messages, or 0
	readers map[string]string // the name of a server, by the broker whose holds it offers to read
}

// surveyHolds finds the queues whose holds may have messages of a filter. The servers count held messages, but those
// counts are some seconds old. So it adds the queues that the filter names, and those from which Holdfast has parked
// matching messages.
func surveyHolds(ctx context.Context, db database, f Filter) (survey holdSurvey, err error) {
	counts := map[Source]int64{}
	// If db is the temporary store of a [Mirror], the counts are in the server's database.
	err = db.lasting().read(ctx, "counting held messages", func(t *tx) error {
		for in, q := range loadSources(t, t.Now) {
			// These count all held messages, and those that have failed. Pub/Sub gives only the second number.
			if held := max(q.Track.Held, q.Track.HeldFailed.Failed); held > 0 {
				counts[Source(in)] = held
			}
		}
		return nil
	})
	if err != nil {
		return survey, err
	}
	err = db.read(ctx, "looking for holds", func(t *tx) error {
		survey = holdSurvey{counts: map[Source]int64{}, readers: loadHoldReaders(t)}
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
				// checkBodyAccess checks the queues of the search's bins, so add one for this queue.
				placeholderID := int64(len(search.bins))
				search.bins[placeholderID] = placeholderBin(in)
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
		if broker.Reason(b.reason).Valid() && b.queue != "" { // only Holdfast's consumers record such a reason
			all = append(all, b.source())
		}
	}
	return all
}

// mayMatchIn reports whether the filter's conditions on queue, broker and team allow a message of this queue.
func (s heldSearch) mayMatchIn(in Source) bool {
	b := placeholderBin(in)
	return s.allows(func(c *filter.Node) bool { return s.binMatches(c, b) }, "queue", "broker", "team")
}

// placeholderBin represents a queue for the parts of a search that expect the bins of stored messages.
func placeholderBin(in Source) *namedBin {
	return &namedBin{bin: bin{binKey: binKey{queue: in.Queue}}, broker: in.Broker}
}

func loadHoldReaders(t *tx) map[string]string {
	readers := map[string]string{}
	for _, m := range queryMemos(t, memoHoldReader, `ORDER BY until_at`) { // the latest heartbeat wins
		var brokers []string
		t.failIfDamaged(memoHoldReader, json.Unmarshal([]byte(m.Value), &brokers))
		for _, name := range brokers {
			readers[name] = m.Key
		}
	}
	return readers
}

// whyNoHoldReader says why no server offers to read the held messages of a broker. A server renews its offer with a
// write, so the offer also lapses while the database is read-only.
const whyNoHoldReader = "only holdfast serve can read them, and none has offered to: check that it runs, and can write to the database"

// answersForFailedRead returns the answers for holds that a server has failed to read.
func (s holdSurvey) answersForFailedRead(sources []Source, why error) (all []holdAnswer) {
	for _, in := range sources {
		a := holdAnswer{Source: in}
		a.leaveOutAsMissed(s.counts[in], "the hold could not be read: "+why.Error())
		all = append(all, a)
	}
	return all
}

// These bound the examples in a [holdAnswer], which a server returns as one value in the database.
const (
	maxDescribedGroups = 20
	maxExampleRows     = 20       // messages in Fields
	maxExampleRowBody  = 16 << 10 // bytes; a message with a larger body is not in Fields
	maxExampleError    = 8 << 10  // bytes
)

// HeldCount says how many held messages a replay would take now.
type HeldCount struct {
	HeldPart
	Groups map[string]int64 // messages by group id

	// Examples has, by group id, an entry for each queue in which the group has held messages.
	Examples map[string][]HeldExample

	answers []holdAnswer // for [Plans.Select]
}

// HeldExample describes the held messages of one group in one queue. Hidden values are masked.
type HeldExample struct {
	Source Source
	Place  string // the name of its hold queue
	Count  int64
	Span   Span

	// Error and Body are those of one message, and Fields has the values of a few, as from [Messages.Fields].
	// Only the first 20 groups of a hold have them. Body and Fields are empty outside [Store.WithBodiesOf].
	Error  string              `json:",omitempty"`
	Body   string              `json:",omitempty"`
	Fields []map[string]string `json:",omitempty"`
}

// CountHeld has a server read the hold queues, as for a replay of f with [Request].IncludeHeld. It makes no plan.
func (ps Plans) CountHeld(ctx context.Context, f Filter) (count HeldCount, err error) {
	answers, err := findHeld(ctx, ps.db, holdRequest{Request: Request{Kind: Replay, Filter: f, IncludeHeld: true}, WantsExamples: true})
	count = countHeld(ps.db, answers)
	count.answers = answers
	return count, err
}

// countHeld adds up answers that have examples.
func countHeld(db database, answers []holdAnswer) HeldCount {
	count := HeldCount{HeldPart: HeldPart{Titles: map[string]string{}}, Groups: map[string]int64{}, Examples: map[string][]HeldExample{}}
	for _, answer := range answers {
		if answer.Unreported { // no outcomes would come back, so a gradual start would learn nothing
			count.WithoutTrial += int64(len(answer.Messages))
		}
		// A replay would not take them, but a count must still mention them.
		for _, why := range slices.Sorted(maps.Keys(answer.Refused)) {
			answer.leaveOut(answer.Refused[why], "a replay refuses them: "+why)
		}
		count.LeftOut = append(count.LeftOut, answer.LeftOut...)
		maps.Copy(count.Titles, answer.Titles)
		for group, example := range answer.Examples {
			count.Total += example.Count
			count.Groups[group] += example.Count
			if mayReadBodies := db.bodies.has(answer.Source); !mayReadBodies {
				example.Body = ""
				example.Fields = nil
			}
			count.Examples[group] = append(count.Examples[group], *example)
		}
	}
	return count
}

// addToExample adds a message to the example of its group. The group's first message provides the error and the body.
func (a *holdAnswer) addToExample(group, hold string, m *parsedMessage, rules redact.Rules) {
	example := a.Examples[group]
	if example == nil {
		example = &HeldExample{Source: a.Source, Place: hold}
		if len(a.Examples) < maxDescribedGroups {
			example.Error = fingerprint.Shorten(masked.Of(rules, m.Stored).Failure(), maxExampleError)
			example.Body = shownBody(rules, m.Stored)
		}
		a.Examples[group] = example
	}
	example.Count++
	release := sanitize(m.entry.Release, maxName)
	thisFailure := &bin{firstAt: m.failedAt, lastAt: m.failedAt, firstRelease: release, lastRelease: release}
	example.Span = example.Span.extendedBy(thisFailure)
	isDescribed := example.Error != ""
	if isDescribed && len(example.Fields) < maxExampleRows && len(m.Message.Body) <= maxExampleRowBody {
		row, _ := m.fieldValues(rules)
		example.Fields = append(example.Fields, row)
	}
}
