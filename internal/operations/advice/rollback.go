package advice

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	// A release works if it has done successesPerFailure messages for each in a group.
	successesPerFailure = 20

	// minFailedAttempts is more than one bad message causes.
	minFailedAttempts = 10
)

// againstRollback returns a sentence if a queue's history speaks against going back from a release in which some messages have failed.
func againstRollback(d *queuestate.Detail, release string, messages int64) string {
	began := lastDeploy(d.History)
	if began < 0 || d.History[began].Release != release {
		return ""
	}
	before := d.History[:began]
	done, failed := sumAttempts(before[max(lastDeploy(before), 0):])
	if failed >= minFailedAttempts && failed > done {
		return "Most attempts failed before that release, so a rollback may be worse."
	}
	done, failed = sumAttempts(d.History[began+1:]) // its first minute has the work of two releases
	runsAlone := len(d.Releases) == 1 && !d.Acknowledged
	if runsAlone && d.State.Well() && done > failed && done >= successesPerFailure*messages {
		return fmt.Sprintf("That release has done %s, so these may be wrong themselves.", textfmt.Amount(done, "other message"))
	}
	return ""
}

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
