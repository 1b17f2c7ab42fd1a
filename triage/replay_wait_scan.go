package triage

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

func (w *replayWait) scanPlaces(ctx context.Context, due func(watchedPlace) bool) error {
	for _, place := range w.places {
		w.watched[place] = false
		depth, err := readcost.Inspect(ctx, w.sifter, place)
		switch {
		case broker.Permanent(err): // the queue does not exist yet, or we may not read it
			continue
		case err != nil:
			return err
		case depth.Consumers > 0 && !depth.Retained && !slices.Contains(w.consumed, place):
			w.consumed = append(w.consumed, place)
		}
		p := watchedPlace{depth, depth.Cost(ctx, readcost.OwnQueue)}
		nothingArrived := !p.Approximate && p.Messages == w.kept[place]
		if p.cost.Level == readcost.Costs && nothingArrived { // the count is proof enough, which saves a counted delivery
			w.watched[place] = !slices.Contains(w.consumed, place)
			continue
		}
		if !due(p) || p.isRefused(readcost.SessionOf(ctx)) {
			continue
		}
		if err := w.scan(ctx, place); err != nil {
			return err
		}
		w.depths[place] = depth.Messages
	}
	return nil
}

type watchedPlace struct {
	readcost.Queue
	cost readcost.Cost
}

// isRefused reports whether a scan has a known cost that a command's user has not accepted.
func (p watchedPlace) isRefused(session *readcost.Session) bool {
	if session == nil { // only a command has a session, and can ask a person
		return false
	}
	return !p.Empty() && p.cost.NeedsConsent() && !session.Accepts(p.Name)
}

func (w *replayWait) hasChanged(p watchedPlace) bool {
	// An approximate depth may hide a change, so assume one where a scan is harmless.
	mayHideChange := p.Approximate && p.cost.LeavesNoTrace()
	return p.Messages != w.depths[p.Name] || mayHideChange
}

// isDue lets free scans go on, with ever longer pauses.
func (w *replayWait) isDue(p watchedPlace) bool {
	isFree := p.cost.LeavesNoTrace() && !p.Approximate
	pause := time.Duration(w.scans) * depthPollInterval
	mayScanAgain := isFree && time.Since(w.scanAt) > pause
	return w.hasChanged(p) && (w.scans < maxInterimScans || mayScanAgain)
}

// sighting is a dead letter that may be a copy.
type sighting struct {
	key   string // the name of the copy, or else its identity
	error string
	from  provenance
}

func (w *replayWait) scan(ctx context.Context, place string) error {
	w.scans++
	var marked, alike []sighting
	var newestMayBeCopy bool
	arrived := -w.kept[place] // without the headers of this replay
	result, err := List(ctx, w.sifter, Place{Queue: place}, ListOptions{}, func(m *broker.Stored) error {
		if ReplayID(m) == w.replayID {
			marked = append(marked, sighting{textOf(replayHeader(m, broker.HeaderWatched)), latestError(m), originOf(m)})
			return nil
		}
		arrived++
		newestMayBeCopy = w.mayBeUnknownCopy(m)
		if id := outcome.Identity(m); w.byIdentity[id] != nil {
			alike = append(alike, sighting{id, latestError(m), originOf(m)})
		}
		return nil
	})
	w.scanAt = time.Now()
	sawAll := result.Incomplete == "" && result.Gone == 0
	othersTakeMessages := arrived < 0 || slices.Contains(w.consumed, place)
	w.watched[place] = sawAll && !othersTakeMessages
	for _, s := range marked {
		w.recordSighting(s.key, place, s)
	}
	unexplained := w.matchAlike(place, alike, arrived)
	if unexplained > 0 && newestMayBeCopy { // a copy may have failed unrecognised, so silence proves nothing
		w.watched[place] = false
	}
	return err
}

// matchAlike returns how many of the arrivals are still unexplained.
func (w *replayWait) matchAlike(place string, alike []sighting, arrived int) int {
	matched := map[string]int{}
	for _, s := range slices.Backward(alike) { // an earlier one may have been there all along
		names := w.byIdentity[s.key][matched[s.key]:]
		if arrived <= 0 || len(names) == 0 {
			continue
		}
		recorded := w.recordSighting(names[0], place, s)
		if recorded {
			matched[s.key]++
			arrived--
		}
	}
	return arrived
}

// mayBeUnknownCopy reports whether m may be a copy whose consumer has changed its body, and dropped its headers.
func (w *replayWait) mayBeUnknownCopy(m *broker.Stored) bool {
	if !outcome.MayBeUnmarkedCopy(m) {
		return false
	}
	source := Source(m)
	return source == "" || w.targets[source] != nil
}

// recordSighting reports false for a message that has certainly failed in another queue than the copy went to.
func (w *replayWait) recordSighting(name, place string, s sighting) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	fate := w.fates[name]
	if fate == nil {
		return false
	}
	namesOtherQueue := s.from.Queue != "" && s.from.Queue != fate.Queue
	if namesOtherQueue && !s.from.queueUnconfirmed() {
		return false
	}
	fate.Found = place
	w.recordFailure(name, s.error)
	return true
}
