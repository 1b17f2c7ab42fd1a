package cli

import (
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

// noteSkipped makes a command incomplete if it has passed over every message because of its queue.
// In the shared parked queue, those of other queues are expected.
func (f *placeFlags) noteSkipped(r *root, queue string, o triage.Outcome) {
	skipped := o.Unknown
	if f.from != "" {
		skipped += o.Elsewhere
	}
	if skipped > 0 && o.Moved+o.Refused+o.Failed+o.Unmatched == 0 {
		r.warn("%s: every message was skipped, because none is known to belong to a queue that you named. To see their queues: %s",
			queue, r.command("parked --from "+shell.Word(queue), &placeFlags{}))
		f.missed = true
	}
}
