package console

import (
	"fmt"
	"net/http"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// The server that fills the failure store may be unable to write to it, as on a full disk. The store then stays as it
// was, so the pages would go on saying that all is well. The server cannot record the problem in the store either. So
// the console asks the server in its own process, and the functions here correct what the pages would say.

// cannotWriteIncident returns nil if the server in this process can write, or if there is no such server.
func (c *console) cannotWriteIncident() *incident.Incident {
	if c.WriteError == nil {
		return nil
	}
	err := c.WriteError()
	if err == nil {
		return nil
	}
	const noHost = ""
	return new(incident.OfWriteError(noHost, err))
}

// cannotWriteWarnings returns the problem as a warning for the API. A page needs none, because its frame shows the
// problem.
func (rc *requestContext) cannotWriteWarnings() []string {
	if rc.cannotWrite == nil || !rc.isAPI {
		return nil
	}
	return []string{rc.cannotWrite.Text}
}

// storeWarnings says why the store may be incomplete.
func (rc *requestContext) storeWarnings(status *failures.Status) []string {
	return append(rc.cannotWriteWarnings(), rc.statusWithRunningServer(status).Troubles()...)
}

// storeCoverage says what a list of stored messages has read and what it may lack, so that an empty list is not taken
// for an all-clear.
func (rc *requestContext) storeCoverage(status *failures.Status) coverage.Scope {
	scope := coverage.OfStore(rc.statusWithRunningServer(status), rc.scopedStore.Whole())
	scope.AddGapIf(rc.cannotWrite != nil, "serve cannot write, so new failures stay in their queues")
	return scope
}

// statusWithRunningServer corrects the store's status while the server cannot write. Such a server cannot record that
// it runs, so the status would warn that there is no server (Served), and that nobody drains the failure queues
// (Places).
func (rc *requestContext) statusWithRunningServer(status *failures.Status) *failures.Status {
	if rc.cannotWrite == nil || status.Served {
		return status
	}
	corrected := *status
	corrected.Served = true
	corrected.Places = nil
	return &corrected
}

// withdrawGoodState turns a queue's good state into "unknown" while the server cannot write, because that state rests
// on what the server wrote earlier.
func (rc *requestContext) withdrawGoodState(s *queuestate.Status) {
	if rc.cannotWrite != nil && s.State.Well() { // such as "flowing"
		s.State = queuestate.Unknown
		s.Reason = "Serve cannot record what it sees"
		s.Remark = s.Reason
	}
}

// withWriteError adds the server's write error to a response with a 5xx status. Only users with a role get it, since it
// may name the database's address and user.
func (rc *requestContext) withWriteError(failure *httpError) *httpError {
	if rc.cannotWrite == nil || failure.status < http.StatusInternalServerError || !rc.hasAnyRole() {
		return failure
	}
	return &httpError{status: failure.status, text: fmt.Sprintf("%s. %s", failure.text, rc.cannotWrite.Text), cause: failure.cause}
}

func (rc *requestContext) hasAnyRole() bool { return rc.user != nil && rc.user.Role() >= Reader }
