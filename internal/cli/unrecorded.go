package cli

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// unrecorded reports whether nothing but its queue suggests that m has failed. It may be live work, as in
// payment.failed, and it shares its group with such messages of every other service.
func unrecorded(m *broker.Stored) bool {
	return m.Capture == nil && m.CaptureErr == nil && !app.GivenUp(m)
}

// leavesUnrecorded reports whether a verb must leave a queue alone in which it has picked n unrecorded messages.
func (f *placeFlags) leavesUnrecorded(r *root, w app.Waiting, n int) bool {
	if named := w.Role == ""; named || n == 0 || f.readOnly {
		return false
	}
	r.warn("%s was left alone: it has %s with no record of a failure, which may be live work. If they have failed, name the queue with --from %s",
		w.Queue, count(n, "matching message"), shell.Word(w.Queue))
	f.missed = true
	return true
}

// adviseUnrecorded suggests one replay for each queue of a group with unrecorded messages, and reports whether g is one.
func (l *listing) adviseUnrecorded(g *triage.Group) bool {
	if !l.doubts[g.ID].unrecorded || len(l.queues) > 0 {
		return false
	}
	l.say("messages with no record of a failure may be live work: replay and discard take them only from a queue that you name with --from")
	l.say("replay sends them to the queue that you give with --to-queue")
	for _, place := range slices.Sorted(maps.Keys(l.whereabouts[g.ID])) {
		l.say("if they have failed:   %s", l.command("replay --group "+g.ID+" --from "+shell.Word(place)+" --to-queue QUEUE --dry-run", nil))
	}
	return true
}
