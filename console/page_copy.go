package console

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// The temporary copy can lack messages, because new ones arrive, and because a read that has a side effect, such as
// counting as a delivery, needs a person's consent. This file has the routes that refresh the copy, and what other
// pages say about it.

// temporaryCopyRoutes exist only on a temporary copy.
func temporaryCopyRoutes() []route {
	return []route{
		newRoute("GET /copy", Reader, showCopy, "How old and how complete the temporary copy is; only without a failure store").withPage("copy").requireAllQueues(),
		newRoute("POST /copy/refresh", Operator, refreshCopy, "Read the queues again, and accept the side effect for one; only without a failure store", "queue", "broker").requireAllQueues(),
		newRoute("POST /queue/read", Operator, readDeadLetters, "Read the dead letters of one queue into the temporary copy", "broker", "queue", "side_effects"),
	}
}

type copyPage struct {
	failures.MirrorStatus

	// ServeConfig is a configuration with which holdfast serve would store the messages for good.
	ServeConfig string `json:"serve_config,omitempty"`
}

func showCopy(rc *requestContext) (copyPage, error) {
	page := copyPage{MirrorStatus: rc.Mirror.Status()}
	if rc.ServeConfig != nil {
		page.ServeConfig = rc.ServeConfig()
	}
	return page, nil
}

// refreshCopy starts to read the queues again. Naming a queue accepts the side effect of reading it. If the request
// also names a broker, only that queue is read.
func refreshCopy(rc *requestContext) (actionResult, error) {
	queue := rc.params.text("queue")
	if brokerName := rc.params.text("broker"); brokerName != "" {
		const acceptSideEffects = true
		err := rc.Mirror.RefreshQueues(brokerName, []string{queue}, acceptSideEffects)
		return actionResult{Location: "copy"}, err
	}
	err := rc.Mirror.Refresh(queue)
	return actionResult{Location: "copy"}, err
}

// deadLetterReadWait is how long a request waits for a read that it has begun. The page shows the progress of a longer
// one.
const deadLetterReadWait = 3 * time.Second

// readDeadLetters reads the dead letters of one source queue into the copy, and leads back to that queue's page. Unlike
// [refreshCopy], it needs a role only for that queue.
func readDeadLetters(rc *requestContext) (actionResult, error) {
	source := rc.params.source()
	acceptsSideEffects := rc.params.flag("side_effects")
	if rc.params.err != nil {
		return actionResult{}, rc.params.err
	}
	deadLetterQueues, err := deadLetterQueuesOf(rc, source)
	if err != nil {
		return actionResult{}, err
	}
	if err := rc.Mirror.RefreshQueues(source.Broker, deadLetterQueues, acceptsSideEffects); err != nil {
		return actionResult{}, err
	}
	deadline := time.Now().Add(deadLetterReadWait)
	for rc.Mirror.Status().Reading && time.Now().Before(deadline) {
		wait.Sleep(rc.ctx, deadLetterReadWait/100)
	}
	return actionResult{Location: source.Link()}, nil
}

// deadLetterQueuesOf returns the parked and dead-letter queues that the store has recorded for one of the user's queues.
func deadLetterQueuesOf(rc *requestContext, source incident.Source) ([]string, error) {
	const noHistory = 0
	detail, err := rc.scopedStore.SourceQueues().Detail(rc.ctx, incident.Survey{}, source, noHistory)
	return detail.DeadLetterQueues, err
}

// isTemporary is true in the command holdfast console, where nothing outlasts the copy. It is false for a holdfast
// serve that only watches the queues. That has a Mirror too, but keeps the queues' states, the sign-ins and the audit
// log in a lasting store.
func (c *console) isTemporary() bool { return c.Mirror != nil && c.Mirror.Temporary() }

// noteVisit tells the mirror that somebody is looking at the copy, which may make it count and read the queues. A
// program that only polls the queues' states does not count as a visitor, so it causes no reads.
func (rc *requestContext) noteVisit(r route) {
	aboutMessages := strings.HasPrefix(r.path, "failures") || strings.HasPrefix(r.path, "messages") || r.path == "copy"
	isPage := r.page != "" && !rc.isAPI
	if rc.Mirror != nil && r.role >= Reader && (isPage || aboutMessages) {
		rc.Mirror.Visit()
	}
}

// unreadDeadLetters is what the copy lacks of one queue's dead letters.
type unreadDeadLetters struct {
	Messages    int
	SideEffects []string // of reading them, which a person must accept
	Problems    []string // why a read has missed messages
}

// unreadDeadLettersOf compares the copy with the dead-letter queues of one source queue.
func unreadDeadLettersOf(status failures.MirrorStatus, source *queuestate.Status) (unread unreadDeadLetters) {
	// The mirror may not have counted the queues yet. In that case, serve's count from the queue's state stands in.
	mirrorHasCounted := status.Messages+status.Newer > 0
	for _, q := range status.Queues {
		if q.Broker != source.Broker || !slices.Contains(source.DeadLetterQueues, q.Queue) {
			continue
		}
		mirrorHasCounted = mirrorHasCounted || q.Read > 0 || q.ReadAt.After(source.FailedParts.LastNewAt)
		// The last read has found messages without a record of a failure (Live), so the queue may have ordinary work.
		// Its unread messages therefore do not count as dead letters. The copy's banner says why.
		if q.Live > 0 {
			mirrorHasCounted = true
			continue
		}
		unread.Messages += countMissingFromCopy(q)
		if q.NeedsConsent {
			unread.SideEffects = append(unread.SideEffects, q.SideEffect)
		}
		if q.Problem != "" {
			unread.Problems = append(unread.Problems, q.Problem)
		}
	}
	if !mirrorHasCounted {
		unread.Messages = int(source.DeadLetters)
	}
	return unread
}

// copyBanner says on every page how old and how complete the temporary copy is.
type copyBanner struct {
	failures.MirrorStatus
	ID         string // the console's copyID, which forms send back
	Whole      bool   // the user sees all queues, and so may see the counts
	MayRefresh bool
	Temporary  bool // see [console.isTemporary]
}

// copyBanner returns nil unless the store is a temporary copy.
func (rc *requestContext) copyBanner() *copyBanner {
	if rc.Mirror == nil {
		return nil
	}
	return &copyBanner{
		MirrorStatus: rc.Mirror.Status(),
		ID:           rc.copyID,
		Whole:        rc.storeFor(Reader).Whole(),
		MayRefresh:   rc.user.Role() >= Operator && rc.storeFor(Operator).Whole(),
		Temporary:    rc.isTemporary(),
	}
}

// Partial reports whether the copy may lack messages: a read is running, has missed some or has failed, or newer ones
// have arrived.
func (b *copyBanner) Partial() bool { return b.Reading || b.Incomplete+b.Newer > 0 || b.Problem != "" }

// PartlyRead counts the queues of the copy that lack messages. The rest of Incomplete are doubts about other queues.
func (b *copyBanner) PartlyRead() int { return b.Incomplete - len(b.Unread) }

// refuseFormOfEarlierCopy refuses a form that was opened on an earlier copy, as before a restart. Its filter or its plan
// could mean other messages than the user has seen.
func (rc *requestContext) refuseFormOfEarlierCopy() error {
	if id := rc.params.text("copy"); id != "" && id != rc.copyID {
		return httpErrorf(http.StatusConflict, "nothing was done: the console has begun a new copy since you opened that page. Find the message again")
	}
	return nil
}
