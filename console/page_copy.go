package console

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// copyRoutes exist only on a temporary copy.
func copyRoutes() []route {
	return []route{
		newRoute("GET /copy", Reader, showCopy, "How old and how complete the temporary copy is; only without a failure store").withPage("copy").allQueues(),
		newRoute("POST /copy/refresh", Operator, refreshCopy, "Read the queues again, and accept the side effect for one; only without a failure store", "queue", "broker").allQueues(),
		newRoute("POST /queue/read", Operator, readDeadLetters, "Read the dead letters of one queue into the temporary copy", "broker", "queue", "side_effects"),
	}
}

type copyPage struct {
	failures.MirrorStatus
	ServeConfig string `json:"serve_config,omitempty"`
}

func showCopy(rc *requestContext) (copyPage, error) {
	page := copyPage{MirrorStatus: rc.Mirror.Status()}
	if rc.ServeConfig != nil {
		page.ServeConfig = rc.ServeConfig()
	}
	return page, nil
}

func refreshCopy(rc *requestContext) (actionResult, error) {
	queue := rc.params.text("queue")
	if name := rc.params.text("broker"); name != "" {
		return actionResult{Location: "copy"}, rc.Mirror.RefreshQueues(name, []string{queue}, true)
	}
	return actionResult{Location: "copy"}, rc.Mirror.Refresh(queue)
}

// readWait is how long a request waits for a read that it has begun. The page shows the progress of a longer one.
const readWait = 3 * time.Second

// readDeadLetters is for an operator of one queue, who may not refresh the whole copy.
func readDeadLetters(rc *requestContext) (actionResult, error) {
	in := rc.params.source()
	detail, err := rc.scopedStore.SourceQueues().Detail(rc.ctx, incident.Survey{}, in, 0)
	if err != nil {
		return actionResult{}, err
	}
	if err := rc.Mirror.RefreshQueues(in.Broker, detail.DeadLetterQueues, rc.params.flag("side_effects")); err != nil {
		return actionResult{}, err
	}
	for end := time.Now().Add(readWait); rc.Mirror.Status().Reading && time.Now().Before(end); {
		wait.Sleep(rc.ctx, readWait/100)
	}
	return actionResult{Location: in.Link()}, nil
}

// isTemporary is true in holdfast console, where nothing outlasts the copy and no server follows the queues.
func (c *console) isTemporary() bool { return c.Mirror != nil && c.Store.Lasting() == c.Store }

// noteVisit leaves out programs that only ask for states, so that their polls cause no reads.
func (rc *requestContext) noteVisit(r route) {
	aboutMessages := strings.HasPrefix(r.path, "failures") || strings.HasPrefix(r.path, "messages") || r.path == "copy"
	if rc.Mirror != nil && r.role >= Reader && (r.page != "" && !rc.isAPI || aboutMessages) {
		rc.Mirror.Visit()
	}
}

// unreadDeadLetters is what the copy lacks of one queue's dead letters.
type unreadDeadLetters struct {
	Messages    int
	SideEffects []string // that a read has, and that a person must accept
	Problems    []string
}

func unreadOf(status failures.MirrorStatus, of *queuestate.Status) (unread unreadDeadLetters) {
	isCounted := status.Messages+status.Newer > 0
	for _, q := range status.Queues {
		if q.Broker != of.Broker || !slices.Contains(of.DeadLetterQueues, q.Queue) {
			continue
		}
		isCounted = isCounted || q.Read > 0 || q.ReadAt.After(of.FailedParts.LastNewAt)
		if q.Live > 0 { // the rest may be live work too, and the copy's banner says why it was not read
			isCounted = true
			continue
		}
		unread.Messages += unreadIn(q)
		if q.NeedsConsent {
			unread.SideEffects = append(unread.SideEffects, q.SideEffect)
		}
		if q.Problem != "" {
			unread.Problems = append(unread.Problems, q.Problem)
		}
	}
	if !isCounted {
		unread.Messages = int(of.DeadLetters)
	}
	return unread
}

// copyBanner is on every page of a temporary copy. Only people with all queues see its counts.
type copyBanner struct {
	failures.MirrorStatus
	ID                           string
	Whole, MayRefresh, Temporary bool
}

func (rc *requestContext) copyBanner() *copyBanner {
	if rc.Mirror == nil {
		return nil
	}
	return &copyBanner{rc.Mirror.Status(), rc.copyID, rc.storeFor(Reader).Whole(), rc.user.Role() >= Operator && rc.storeFor(Operator).Whole(), rc.isTemporary()}
}

// rewordForCopy corrects the meanings that speak of a store.
func rewordForCopy(outcomes []planOutcome) {
	meanings := map[string]string{
		"failed again": "it is on the broker again, as a new message",
		"discarded":    "it was removed from the broker for good",
		"no news yet":  "the broker has it; only Holdfast's consumers report a success",
		"no news":      "it was not seen to fail again",
	}
	for i, o := range outcomes {
		if meaning := meanings[o.Name]; meaning != "" {
			outcomes[i].Meaning = meaning
		}
	}
}

// Partial reports whether the copy may lack messages.
func (b *copyBanner) Partial() bool { return b.Reading || b.Incomplete+b.Newer > 0 || b.Problem != "" }

// refuseFormOfOtherCopy is needed because each temporary copy gives the same numbers to other messages and plans.
func (rc *requestContext) refuseFormOfOtherCopy() error {
	if id := rc.params.text("copy"); id != "" && id != rc.copyID {
		return httpErrorf(http.StatusConflict, "nothing was done: the console has begun a new copy since you opened that page, so its numbers may now mean other messages. Find the message again")
	}
	return nil
}
