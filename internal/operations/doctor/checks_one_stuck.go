package doctor

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// stuckAfter is how long one message may take before its consumer counts as stuck, whatever it usually does.
const stuckAfter = 10 * time.Minute

// findOneStuck finds a stalled consumer on a queue whose other consumers work. Some messages take much
// longer than others, so it reports at Info until [stuckAfter].
func findOneStuck(f *Facts) (found []Finding) {
	for _, q := range f.queueDeltas() {
		if q.delta.Acked == 0 || q.now.Consumers < 2 {
			continue
		}
		severity := Info
		var evidence []string
		for _, ch := range q.consumerChannels(q.now) {
			if !ch.stalledAtPrefetch() {
				continue
			}
			evidence = append(evidence, q.describeClient(ch.now.Name))
			if stall, _, _ := q.stallDuration(management.PathOfChannel(ch.now.Name), ch.now.Acked, ch); stall >= stuckAfter {
				severity = Error
			}
		}
		if len(evidence) == 0 {
			continue
		}
		found = append(found, Finding{
			Severity: severity, Subject: q.subject(),
			Summary:  fmt.Sprintf("%d of its %d consumers finished nothing while the others went on", len(evidence), q.now.Consumers),
			Evidence: evidenceWithOwner(f, q.now.VHost, q.now.Name, truncateList(evidence)...),
			Notice:   "some messages are not processed, while all others are",
			Remedy:   []string{"If this continues, restart these clients. The messages that they hold return to the queue."},
			Limits:   "a message that takes much longer than others looks the same, for 10 minutes",
		})
	}
	return found
}
