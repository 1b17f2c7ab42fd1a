package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// Without a store, a replay takes only the messages that the temporary copy has. Serve does not renew the copy of a long
// queue by itself, so after a bad deploy that copy lacks some. The question before a replay therefore reads the queue first.

// questionReadWait is how long the question waits for that read. It then says how many messages are missing.
const questionReadWait = time.Minute

// unreadQueue is a parked or dead-letter queue with messages that the temporary copy lacks.
type unreadQueue struct {
	Queue    string
	Messages int
	Why      string
}

// readBeforeQuestion returns what is still unread. It reads nothing for a discard or an edit: on a temporary copy, both
// destroy the originals, so they must not take messages that the person has never seen.
func (rc *requestContext) readBeforeQuestion(r failures.Request) []unreadQueue {
	isFixed := r.Filter.Has("upto") || r.Filter.Has("number")
	if rc.Mirror == nil || r.Kind != failures.Replay || wantsEdit(rc) || isFixed {
		return nil
	}
	places := rc.placesOf(rc.questionSources(r.Filter))
	ctx, cancel := context.WithTimeout(rc.ctx, questionReadWait)
	defer cancel()
	for brokerName, names := range places {
		rc.Mirror.ReadIfHarmless(ctx, brokerName, names)
	}
	var unread []unreadQueue
	for _, q := range rc.Mirror.Status().Queues {
		if n := q.Messages - q.Read + q.Newer; n > 0 && slices.Contains(places[q.Broker], q.Queue) {
			unread = append(unread, unreadQueue{Queue: q.Queue, Messages: n, Why: whyUnread(q, ctx.Err() != nil)})
		}
	}
	return unread
}

func whyUnread(q failures.MirrorQueue, isLate bool) string {
	switch {
	case q.SideEffect != "":
		return "you can read them on their queue's page, with a side effect: " + q.SideEffect
	case isLate:
		return cmp.Or(q.Problem, "they are being read: ask again in a moment")
	}
	return cmp.Or(q.Problem, "you can read them on their queue's page")
}

// questionSources returns the queue whose page has asked, or else those in which the filter has matches.
func (rc *requestContext) questionSources(f failures.Filter) map[incident.Source]bool {
	if origin := rc.params.questionOrigin(); origin.Queue != "" {
		return map[incident.Source]bool{origin.Source: true}
	}
	sources := map[incident.Source]bool{}
	found, _ := rc.scopedStore.Groups.List(rc.ctx, f, maxErrorCards) // the question's own search reports an error
	for _, g := range found.Groups {
		for in := range g.Spans {
			sources[incident.Source(in)] = true
		}
	}
	return sources
}

// placesOf returns the parked and dead-letter queues of some sources, by broker. It leaves out sources that the person may
// not operate. Nobody may have counted a source yet, so it also goes by the messages that the copy has.
func (rc *requestContext) placesOf(sources map[incident.Source]bool) map[string][]string {
	places := map[string][]string{}
	for in := range sources {
		if detail, err := rc.scopedStore.SourceQueues().Detail(rc.ctx, incident.Survey{}, in, 0); err == nil {
			places[in.Broker] = append(places[in.Broker], detail.DeadLetterQueues...)
		}
	}
	status, _ := rc.scopedStore.Status(rc.ctx) // the question reads it again, and reports an error
	for _, b := range status.Backlogs {
		if sources[incident.Source{Broker: b.Broker, Queue: b.Queue}] {
			places[b.Broker] = append(places[b.Broker], b.Place)
		}
	}
	return places
}
