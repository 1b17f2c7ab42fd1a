package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// On a temporary copy, a replay takes only the messages that the copy has. The copy of a long queue is not renewed by
// itself, so after a bad deploy it lacks some. The question therefore reads the queue first.

// questionReadWait is how long the question waits for that read. It then says how many messages are missing.
const questionReadWait = time.Minute

// unreadQueue is a parked or dead-letter queue with messages that the temporary copy lacks.
type unreadQueue struct {
	Queue    string
	Messages int
	Why      string // why they were not read, or how to read them
}

// readBeforeQuestion brings the copy up to date for a replay, where a read has no side effect, and returns what is
// still unread. It reads nothing for a discard or an edit: on a temporary copy both destroy the originals, so they must
// not take messages that the user has never seen.
func (rc *requestContext) readBeforeQuestion(r failures.Request) []unreadQueue {
	selectsByNumber := r.Filter.Has("upto") || r.Filter.Has("number") // such a filter cannot match newly read messages
	if rc.Mirror == nil || r.Kind != failures.Replay || wantsEdit(rc) || selectsByNumber {
		return nil
	}
	failureQueues := rc.failureQueuesOf(rc.sourcesOfQuestion(r.Filter))
	ctx, cancel := context.WithTimeout(rc.ctx, questionReadWait)
	defer cancel()
	for brokerName, names := range failureQueues {
		rc.Mirror.ReadIfHarmless(ctx, brokerName, names)
	}
	var unread []unreadQueue
	for _, q := range rc.Mirror.Status().Queues {
		missing := q.Messages - q.Read + q.Newer // those that the last read has left, and those that have come since
		if missing > 0 && slices.Contains(failureQueues[q.Broker], q.Queue) {
			timedOut := ctx.Err() != nil
			unread = append(unread, unreadQueue{Queue: q.Queue, Messages: missing, Why: whyUnread(q, timedOut)})
		}
	}
	return unread
}

func whyUnread(q failures.MirrorQueue, timedOut bool) string {
	switch {
	case q.SideEffect != "":
		return "you can read them on their queue's page, with a side effect: " + q.SideEffect
	case timedOut:
		return cmp.Or(q.Problem, "they are being read: ask again in a moment")
	}
	return cmp.Or(q.Problem, "you can read them on their queue's page")
}

// sourcesOfQuestion returns the source queue on whose page the user has pressed Replay, or else the source queues in
// which f has matches.
func (rc *requestContext) sourcesOfQuestion(f failures.Filter) map[incident.Source]bool {
	if origin := rc.params.questionOrigin(); origin.Queue != "" {
		return map[incident.Source]bool{origin.Source: true}
	}
	sources := map[incident.Source]bool{}
	found, _ := rc.scopedStore.Groups.List(rc.ctx, f, maxErrorCards) // the question's own search reports an error
	for _, g := range found.Groups {
		for source := range g.Spans {
			sources[incident.Source(source)] = true
		}
	}
	return sources
}

// failureQueuesOf returns the parked and dead-letter queues of some source queues, by broker. It leaves out sources
// that the user may not operate. A source may have no recorded state yet, so it also takes the queues from which the
// copy has messages of that source.
func (rc *requestContext) failureQueuesOf(sources map[incident.Source]bool) map[string][]string {
	byBroker := map[string][]string{}
	for source := range sources {
		if names, err := deadLetterQueuesOf(rc, source); err == nil {
			byBroker[source.Broker] = append(byBroker[source.Broker], names...)
		}
	}
	status, _ := rc.scopedStore.Status(rc.ctx) // the question reads it again, and reports an error
	for _, b := range status.Backlogs {
		if sources[incident.Source{Broker: b.Broker, Queue: b.Queue}] {
			byBroker[b.Broker] = append(byBroker[b.Broker], b.Place)
		}
	}
	return byBroker
}
