package failures

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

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
