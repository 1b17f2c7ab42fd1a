package browsecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This file has what holdfast parked does differently if it has a broker, and a failure store drains the queues.

// largeStoreListing returns the store's own listing, if the named sources have more stored messages than parked would
// browse. The store has counted their groups already, and reading a million messages would take a minute. It is not
// used if it would miss a message: one that is on the broker and not held, or that names another source or none.
func largeStoreListing(ctx context.Context, session *queuesession.Session, req *parkedRequest, found foundQueues) (_ storeListing, isLarge bool) {
	store := session.Broker.Store
	isPlain := req.isText && req.namesSources() && !req.namesFailureQueue && !req.isFiltered()
	if store == nil || !isPlain || !req.countsWholeStore() {
		return storeListing{}, false
	}
	toRead := slices.DeleteFunc(slices.Clone(found.toRead), func(q queuesession.ListedQueue) bool { return q.Found.Role == queues.RoleHold })
	var places []*failures.Place
	var stored int64
	for _, q := range toRead {
		if !session.Broker.IsStored(q.Queue) {
			continue
		}
		if place, _ := session.Broker.Locate(ctx, q.Queue); place != nil { // The scan reports an error.
			places = append(places, place)
			stored += store.Snapshot.WaitingIn(*place)
		}
	}
	if stored <= int64(req.limit) || hasOtherSources(store.Snapshot.Backlogs, places, req.sources) || mayBeOnBroker(ctx, session, toRead) {
		return storeListing{}, false
	}
	filter := storebackend.Join(storebackend.Names("", "queue", req.sources...), session.Broker.BrokerFilter(places[0]))
	ofSources := *req
	ofSources.from = "" // Resolving a name has set it, and not the user.
	return storeListing{Runtime: session.Runtime, req: &ofSources, store: store, filter: filter}, true
}

func hasOtherSources(backlogs []failures.Backlog, places []*failures.Place, sources []string) bool {
	return slices.ContainsFunc(backlogs, func(b failures.Backlog) bool {
		isRead := slices.ContainsFunc(places, func(p *failures.Place) bool { return p.Broker == b.Broker && p.Queue == b.Place })
		return isRead && !slices.Contains(sources, b.Queue)
	})
}

// mayBeOnBroker reports whether one of the queues has messages, or could not be counted or found in its store.
func mayBeOnBroker(ctx context.Context, session *queuesession.Session, toRead []queuesession.ListedQueue) bool {
	return slices.ContainsFunc(toRead, func(q queuesession.ListedQueue) bool {
		if _, err := session.Broker.Locate(ctx, q.Queue); err != nil {
			return true
		}
		depth, err := session.Driver.Depth(ctx, q.Queue)
		return !errors.Is(err, broker.ErrMissing) && (err != nil || !depth.Empty())
	})
}

// openPlans returns the plans that have yet to reach stored messages of the listed sources.
func openPlans(session *queuesession.Session, scan *scanResult) (all []failures.Plan) {
	for _, read := range scan.reads {
		if session.Broker.StoredPlace(read.Queue) == nil {
			continue
		}
		for _, p := range session.Broker.Store.Snapshot.Plans {
			isListed := slices.ContainsFunc(sortedKeys(read.bySource), func(source string) bool { return p.Sources[source] })
			if isListed && p.ToGo() > 0 && !slices.ContainsFunc(all, func(known failures.Plan) bool { return known.ID == p.ID }) {
				all = append(all, p)
			}
		}
	}
	return all
}

func openPlanNotes(session *queuesession.Session, scan *scanResult) (notes []string) {
	for _, p := range openPlans(session, scan) {
		notes = append(notes, fmt.Sprintf("plan %d, a %s with %s to go, %s: %s", p.ID, p.Kind, textfmt.Amount(p.ToGo(), "message"),
			advice.StagePhrase(&p), session.Broker.Store.Command(fmt.Sprint("plan show ", p.ID), "")))
	}
	return notes
}

// areAllPlanned reports whether open plans have as many messages as were listed, so that a new replay would get none.
func areAllPlanned(session *queuesession.Session, scan *scanResult) bool {
	var planned int64
	for _, p := range openPlans(session, scan) {
		planned += p.ToGo()
	}
	return planned > 0 && planned >= int64(scan.listed)
}
