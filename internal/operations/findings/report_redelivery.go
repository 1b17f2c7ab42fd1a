package findings

import (
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// describeRedeliveries names what may keep a queue's consumers busy with the same messages. A single count cannot prove
// that it does.
func describeRedeliveries(s *broker.SourceSurvey) (lines []string) {
	if s.Redeliveries > 0 {
		count := textfmt.Number(s.Redeliveries) + " redeliveries"
		if s.Redeliveries == 1 {
			count = "1 redelivery"
		}
		lines = append(lines, "at least "+count+" so far: a handler has failed, or has taken longer than the "+s.AckWaitName)
	}
	isSQS := s.AckWaitName == "visibility timeout"
	if isSQS && s.AckWait == 0 {
		lines = append(lines, "its visibility timeout is 0s, so a delivered message can come again at once, unless the consumer sets its own timeout")
	}
	isFIFO := isSQS && strings.HasSuffix(s.Queue, ".fifo")
	if isFIFO && s.Unsettled > 0 && s.Ready > 0 {
		lines = append(lines, "in a FIFO queue, a message that is not deleted blocks the later ones of the same message group; SQS does not say in which groups messages wait")
	}
	return lines
}
