package browsecmd

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file decides which failure queues holdfast parked reads. A source is a work queue, such as orders. Its failure
// queues are its parked queue, its dead-letter queues, and its hold queue, from which messages return by themselves.

// foundQueues are the queues that parked is going to read, and what the search for them has shown.
type foundQueues struct {
	toRead  []queuesession.ListedQueue
	retries retryCounts

	gaps                []queues.Gap         // what the search could not see; not reported yet
	withoutFailureQueue []string             // named sources that have no parked or dead-letter queue
	notices             queuesession.Notices // to print at once
}

// findQueues returns the failure queues of the named sources, the one that the user has chosen, or else all.
func findQueues(ctx context.Context, session *queuesession.Session, req *parkedRequest) (found foundQueues, err error) {
	var listing queues.Listing // with the delay queues, which are counted and not read
	switch {
	case req.namesSources():
		listing = found.addQueuesOfSources(ctx, session, req)
	case req.from != "":
		found.toRead = []queuesession.ListedQueue{{Place: triage.Place{Queue: req.from}}}
		return found, nil
	default:
		if listing, err = found.addAllQueues(ctx, session); err != nil {
			return found, err
		}
	}
	if req.isText { // JSON and CSV report each failure queue, even one that has only copies.
		found.toRead = slices.DeleteFunc(found.toRead, func(q queuesession.ListedQueue) bool { return hasOnlyCopies(listing, q) })
	}
	found.retries = countRetries(ctx, session.Catalog, &listing)
	found.gaps = listing.Gaps
	return found, nil
}

// addQueuesOfSources adds the queue that was chosen for each named source, and then those of its other failure queues
// that may have messages. It returns the merged listings of the sources.
func (f *foundQueues) addQueuesOfSources(ctx context.Context, session *queuesession.Session, req *parkedRequest) (all queues.Listing) {
	for _, listing := range req.listings {
		if session.Queues.HasNoFailureQueue(ctx, listing) {
			f.withoutFailureQueue = append(f.withoutFailureQueue, listing.Source)
		}
	}
	sources := slices.DeleteFunc(slices.Clone(req.sources), func(source string) bool { return slices.Contains(f.withoutFailureQueue, source) })
	for _, target := range session.Queues.TargetsOf(sources) {
		f.toRead = append(f.toRead, queuesession.ListedQueue{Place: target.Place})
	}
	for _, other := range session.Queues.Named.Others {
		if session.Queues.MayHaveMessages(ctx, other.Found) {
			f.addOnce(other)
		}
	}
	for _, listing := range req.listings {
		session.Catalog.AddBlindSpots(ctx, &listing) // Gaps for failures that no queue shows, as on JetStream.
		all.Merge(listing)
	}
	for _, q := range all.Queues {
		if q.Role == queues.RoleHold && session.Queues.MayHaveMessages(ctx, q) {
			f.addForAllSources(q)
		}
	}
	return all
}

// addAllQueues searches the broker and the failure store, and adds all that it finds except the delay queues.
func (f *foundQueues) addAllQueues(ctx context.Context, session *queuesession.Session) (all queues.Listing, err error) {
	all.Queues, f.notices, err = session.Queues.Discover(ctx)
	if err != nil {
		return all, err
	}
	all.Whole = true // It covers the whole broker.
	session.Catalog.AddBlindSpots(ctx, &all)
	for _, q := range all.Queues {
		if q.Role != queues.RoleRetry {
			f.addForAllSources(q)
		}
	}
	return all, nil
}

// addForAllSources adds a queue whose messages are all listed, whatever their source.
func (f *foundQueues) addForAllSources(q queues.FailureQueue) {
	f.toRead = append(f.toRead, queuesession.ListedQueue{Place: triage.Place{Queue: q.Name}, Found: q})
}

// addOnce adds q. If several sources share that queue and it is already there, it only adds the source q.Of to the
// existing entry, so that the queue is read once.
func (f *foundQueues) addOnce(q queuesession.ListedQueue) {
	i := slices.IndexFunc(f.toRead, func(other queuesession.ListedQueue) bool { return other.Queue == q.Queue })
	if i < 0 {
		f.toRead = append(f.toRead, q)
		return
	}
	// Of is the source for which a queue is read, or "" for all sources. Also has further ones.
	if known := &f.toRead[i]; known.Of != "" && known.Of != q.Of {
		known.Also = append(known.Also, q.Of)
	}
}

// hasOnlyCopies reports whether q is redundant, because the broker's routes send each of its dead letters to another
// queue of all, too. Reading both would count each failure twice. If q is read for certain sources (Of and Also), that
// must hold for each of them.
func hasOnlyCopies(all queues.Listing, q queuesession.ListedQueue) bool {
	if q.Of == "" {
		return all.HasOnlyCopies(q.Found)
	}
	for _, source := range append([]string{q.Of}, q.Also...) {
		all.Source = source
		if !all.HasOnlyCopies(q.Found) {
			return false
		}
	}
	return true
}

// retryCounts are the messages that wait in delay queues for their next attempt. They are only counted, because
// browsing them could delay that attempt.
type retryCounts struct {
	waiting []queues.FailureQueue              // the queues that have some
	byQueue map[string]queuesession.QueueCount // for the summaries; it also has the empty delay queues
}

// countRetries counts the delay queues of all. It adds a gap to all for each one that it cannot count.
func countRetries(ctx context.Context, catalog *queues.Catalog, all *queues.Listing) retryCounts {
	waiting := catalog.Returning(ctx, all, queues.RoleRetry) // The delay queues that have messages, with their counts.
	byQueue := map[string]queuesession.QueueCount{}
	for _, q := range all.Queues {
		hasGap := slices.ContainsFunc(all.Gaps, func(gap queues.Gap) bool { return gap.Queue == q.Name })
		if q.Role == queues.RoleRetry && !hasGap {
			byQueue[q.Name] = queuesession.QueueCount{}
		}
	}
	for _, q := range waiting {
		byQueue[q.Name] = queuesession.QueueCount{Messages: q.Messages}
	}
	// RabbitMQ can also delay a retry inside the work queue. For a named source, the summary counts such messages.
	if all.Whole {
		waiting = append(waiting, catalog.DelayedInPlace(ctx)...)
	}
	return retryCounts{waiting: waiting, byQueue: byQueue}
}

// findArchives returns the dead-letter queues of the named sources that may keep copies of another queue's messages. A
// replay takes such a queue only with --from, so the text must name it. JSON and CSV do not need this.
func findArchives(ctx context.Context, session *queuesession.Session, req *parkedRequest) map[string]bool {
	if !req.isText || req.namesFailureQueue {
		return nil
	}
	needsFrom := map[string]bool{}
	for _, listing := range req.listings {
		candidates := listing.Kept() // Its parked and dead-letter queues.
		// A source's only queue may still be an archive if somebody consumes it. But such a queue is read only with the
		// user's consent.
		if len(candidates) < 2 && !session.Reader.AllowsSideEffects {
			continue
		}
		isArchive := func(q queues.FailureQueue) bool { return session.Catalog.ArchiveSign(ctx, listing, q) != "" }
		archives := slices.DeleteFunc(candidates, func(q queues.FailureQueue) bool { return !isArchive(q) })
		if len(archives) == 0 {
			continue
		}
		// If a replay cannot choose between an archive and another queue, that other queue needs --from too.
		best := session.Catalog.Choose(ctx, listing)
		if needsChoice := len(best) > 1 && slices.ContainsFunc(best, isArchive); needsChoice {
			archives = append(archives, best...)
		}
		for _, q := range archives {
			needsFrom[q.Name] = true
		}
	}
	return needsFrom
}
