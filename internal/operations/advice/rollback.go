package advice

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// A group of failed messages may have begun with a new release (a version of the service) by chance. This file checks
// the queue's history before that release is blamed.

const (
	// A release counts as working if it has processed successesPerFailure messages for each failed one in the group.
	successesPerFailure = 20

	// minFailedAttempts is how many attempts must have failed to call a release bad. A single bad message causes fewer.
	minFailedAttempts = 10
)

// againstRollback returns a sentence that says why rolling back release may not help, or "". Either the release before
// it was failing too, or this one processes other messages well. queue has the counts for each minute, and groupSize
// is the number of messages that have failed.
func againstRollback(queue *queuestate.Detail, release string, groupSize int64) string {
	deployed := lastDeploy(queue.History)
	if deployed < 0 || queue.History[deployed].Release != release {
		return ""
	}
	before := queue.History[:deployed]
	done, failed := sumAttempts(before[max(lastDeploy(before), 0):]) // the minutes of the previous release
	if failed >= minFailedAttempts && failed > done {
		return "Most attempts failed before that release, so a rollback may be worse."
	}
	done, failed = sumAttempts(queue.History[deployed+1:]) // skip the minute of the deploy, in which both releases ran
	// While a second release runs, the successes may be that one's. If queue.Acknowledged is true, they are only
	// acknowledgements, which a consumer may also send after a failure.
	areItsSuccesses := len(queue.Releases) == 1 && !queue.Acknowledged
	mostlySucceeds := done > failed && done >= successesPerFailure*groupSize
	if areItsSuccesses && queue.State.Well() && mostlySucceeds {
		return fmt.Sprintf("That release has done %s, so these may be wrong themselves.", textfmt.Amount(done, "other message"))
	}
	return ""
}

// lastDeploy returns the index of the last minute in which a new release has reported, or -1.
func lastDeploy(history []queuestate.Point) int {
	for i, p := range slices.Backward(history) {
		if p.Release != "" {
			return i
		}
	}
	return -1
}

func sumAttempts(history []queuestate.Point) (done, failed int64) {
	for _, p := range history {
		done += p.Done
		failed += p.Failed
	}
	return done, failed
}
