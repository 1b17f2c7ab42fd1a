package failures

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
)

// Message is all that the store knows about a message.
type Message struct {
	Summary
	Stored *broker.Stored `json:"-"`

	// Earlier is the message whose replay has failed and became this one.
	Earlier int64 `json:"earlier,omitempty"`

	// Original is set if this is an edited copy that has failed. A replay starts from the message with that number.
	Original int64 `json:"original,omitempty"`

	// Edited is true if its Plan has sent an edited copy. Stored does not have that edit.
	Edited bool `json:"edited,omitempty"`

	// Twins are duplicates: other copies of this message from the same failure, as a crash can leave them.
	Twins []int64 `json:"twins,omitempty"`

	// Items has its entry in each plan that has selected it. History has the events of the audit log about the message
	// and those plans. Both begin with the newest.
	Items   []Item  `json:"items,omitempty"`
	History []Event `json:"history,omitempty"`
}

// Get returns the message with this number.
func (ms Messages) Get(ctx context.Context, number int64) (m Message, err error) {
	err = ms.db.read(ctx, "reading a message", func(t *tx) error {
		loaded := parseMessages(loadMessages(t, []int64{number}))
		if len(loaded) == 0 {
			return messageNotFound(t, number)
		}
		summary, sameID, err := findWithSameID(t, loaded[0])
		if err != nil {
			return err
		}
		m = Message{Summary: summary, Stored: loaded[0].Stored, Items: itemsOf(t, number)}
		// Leave out the plans that the caller may not see. The test is the same as for a plan's events in the audit
		// log.
		m.Items = slices.DeleteFunc(m.Items, func(i Item) bool { return !t.scope.hasEvent(t, eventWithSources{Event: Event{Plan: i.Plan}}) })
		editedByNumber := sentEdited(t, loadStates(t, []int64{number}))
		m.Edited = editedByNumber[number]
		m.Original = originalNumber(t, loaded[0].storedMessage)
		m.findRelated(t, loaded[0], sameID)
		var plans []int64
		for _, item := range m.Items {
			plans = append(plans, item.Plan)
		}
		m.History = queryEvents(t, `seq IN (SELECT seq FROM {audit} WHERE plan_id = ANY($1) UNION SELECT seq FROM {audit} WHERE message = $2) ORDER BY seq DESC`, plans, number)
		return nil
	})
	return m, err
}

// findWithSameID returns the summary of a message, and the numbers of the newest messages with its id, which may
// include itself. An ordinary search would first load each [bin] of the store. This one asks the search index for
// candidates first, and then loads only their bins.
func findWithSameID(t *tx, m *parsedMessage) (_ Summary, sameID []int64, _ error) {
	const maxCandidates, maxFound = 1000, 20
	s, err := parseSearch(t, Filter("state:all").And("id", sanitize(m.id(), maxNote)))
	if err != nil {
		return Summary{}, nil, err
	}
	seqs := []int64{m.seq} // the candidates follow
	indexReader := *s      // a copy, so that the cursor of s stays
	for len(seqs) < maxCandidates && !indexReader.ended() {
		seqs = append(seqs, indexReader.candidates(t, maxCandidates)...)
	}
	// Load only the bins of the message and its candidates.
	s.findBuckets(t, `AND b.id IN (SELECT bin FROM {states} WHERE seq = ANY($2))`, seqs)
	found := s.summaries(t, []int64{m.seq})
	if len(found) == 0 {
		return Summary{}, nil, messageNotFound(t, m.seq)
	}
	candidates := seqs[1:]
	if len(candidates) == 1 && candidates[0] == m.seq { // no other message has the id
		return found[0], candidates, nil
	}
	// Have the search test these candidates, and read the index no more.
	s.pending = candidates
	s.indexCursor = 0
	return found[0], s.take(t, maxFound), nil
}

// findRelated finds Twins and Earlier, given the messages with the same id.
func (m *Message) findRelated(t *tx, parsed *parsedMessage, sameID []int64) {
	replay, _ := parseReplayID(parsed.entry.ReplayID)
	var others []storedMessage
	if rest := slices.DeleteFunc(slices.Clone(sameID), func(seq int64) bool { return seq == parsed.seq }); len(rest) > 0 {
		others, _ = loadBatch(t, rest)
	}
	for _, other := range parseMessages(others) {
		if other.sameFailureKey() == parsed.sameFailureKey() && bytes.Equal(other.Message.Body, parsed.Message.Body) {
			m.Twins = append(m.Twins, other.seq)
		}
	}
	// When a replayed copy fails again, its number is stored in the column "again" of the plan's item for the earlier
	// message. That earlier message has the same id, or is the one that the replay id names.
	m.Earlier = queryValue[int64](t, `SELECT seq FROM {items} WHERE -seq = ANY($1) AND again = $2`, negated(append(sameID, replay.seq)), parsed.seq)
}

// sameFailureKey returns a key that is equal for two stored copies of the same failure. It has the message's id and
// queue. For a replayed copy it also has the number of the message that was replayed, but not the plan, because two
// plans may have sent the same stored message.
func (m *parsedMessage) sameFailureKey() [3]string {
	replay := m.entry.ReplayID
	if id, fromPlan := parseReplayID(replay); fromPlan {
		replay = fmt.Sprint(id.seq)
	}
	return [3]string{m.id(), m.entry.OriginQueue, replay}
}

func messageNotFound(t *tx, number int64) error {
	if number > 0 && number <= t.Counters[counterGrouped] && t.scope == nil {
		return errorf(ErrNotFound, "retention has removed message %d: see holdfast audit", number)
	}
	return errorf(ErrNotFound, "there is no message %d", number)
}
