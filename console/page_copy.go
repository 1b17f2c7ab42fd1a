package console

import "github.com/holdfast-mq/holdfast/failures"

// copyRoutes exist only on a temporary copy.
func copyRoutes() []route {
	return []route{
		newRoute("GET /copy", Reader, showCopy, "How old and how complete the temporary copy is; only in holdfast console").withPage("copy").allQueues(),
		newRoute("POST /copy/refresh", Operator, refreshCopy, "Read the queues again, and accept the side effect for one; only in holdfast console", "queue").allQueues(),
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
	return actionResult{Location: "copy"}, rc.Mirror.Refresh(rc.params.text("queue"))
}

// copyBanner is on every page of a temporary copy. Only people with all queues see its counts.
type copyBanner struct {
	failures.MirrorStatus
	Whole, MayRefresh bool
}

func (rc *requestContext) copyBanner() *copyBanner {
	if rc.Mirror == nil {
		return nil
	}
	return &copyBanner{rc.Mirror.Status(), rc.storeFor(Reader).Whole(), rc.user.Role() >= Operator && rc.storeFor(Operator).Whole()}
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
func (b *copyBanner) Partial() bool { return b.Reading || b.Incomplete > 0 || b.Problem != "" }
