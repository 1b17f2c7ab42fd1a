package jetstream

// A stream's limits delete messages whether or not a consumer has got them, and the server does not count those. This
// section infers such a loss from the sequence numbers of the stream and the consumer.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// setupTime is how soon after its stream a consumer must be created to count as having been there from the start.
const setupTime = time.Minute

// findMissed reports the messages that the stream has deleted before the consumer got them, or else the limits that may
// have done so.
func (v *survey) findMissed(ctx context.Context, report *broker.SourceSurvey, stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) {
	limits := deletingLimits(stream.Config)
	hasDeleted := stream.State.Msgs < stream.State.LastSeq
	if limits == "" || !hasDeleted {
		return
	}
	report.PastLimits = []string{limits}
	if !wantsEveryMessage(stream.Config, info.Config) { // the deleted messages may have been for others
		return
	}
	if countPassedOver(stream, info) > 0 {
		// The consumer was read before the stream, and may have got those messages in between.
		latest, err := v.conn.consumerInfo(ctx, sourceOf(info))
		if err != nil {
			report.Unknown = append(report.Unknown, "whether messages were deleted before it got them: "+err.Error())
			return
		}
		info = latest
	}
	if n := countPassedOver(stream, info); n > 0 {
		report.Missed = fmt.Sprintf("the stream has deleted %s that this consumer never got; %s", textfmt.Amount(n, "message"), limits)
		return
	}
	n := countSkipped(stream, info)
	if n <= 0 {
		return
	}
	guess := fmt.Sprintf("this consumer never got at least %s of the stream, unless it was created after their deletion; %s",
		textfmt.Amount(n, "message"), limits)
	if wasThereFromTheStart(stream, info) {
		report.Missed = guess
	} else {
		report.PastLimits = []string{guess}
	}
}

// deletingLimits names the limits by which a stream deletes messages. It returns "" if there are none.
func deletingLimits(cfg jetstream.StreamConfig) string {
	var limits []string
	if cfg.MaxAge > 0 {
		limits = append(limits, fmt.Sprint("max_age ", cfg.MaxAge))
	}
	dropsOldest := cfg.Discard == jetstream.DiscardOld
	if dropsOldest && cfg.MaxMsgs > 0 {
		limits = append(limits, fmt.Sprint("max_msgs ", cfg.MaxMsgs))
	}
	if dropsOldest && cfg.MaxBytes > 0 {
		limits = append(limits, fmt.Sprint("max_bytes ", cfg.MaxBytes))
	}
	if cfg.MaxMsgsPerSubject > 0 && !cfg.DiscardNewPerSubject {
		limits = append(limits, fmt.Sprint("max_msgs_per_subject ", cfg.MaxMsgsPerSubject))
	}
	if len(limits) == 0 {
		return ""
	}
	return "stream " + cfg.Name + " deletes messages beyond " + strings.Join(limits, " or ")
}

// wantsEveryMessage reports whether the consumer is sure to get each new message of its stream.
func wantsEveryMessage(stream jetstream.StreamConfig, consumer jetstream.ConsumerConfig) bool {
	if consumer.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy {
		return false
	}
	filters := consumer.FilterSubjects
	if consumer.FilterSubject != "" {
		filters = []string{consumer.FilterSubject}
	}
	if len(filters) == 0 || slices.Contains(filters, ">") {
		return true
	}
	storesOtherSubjects := stream.Mirror != nil || len(stream.Sources) > 0 || stream.SubjectTransform != nil
	isLeftOut := func(subject string) bool { return !slices.Contains(filters, subject) }
	return !storesOtherSubjects && !slices.ContainsFunc(stream.Subjects, isLeftOut)
}

// countPassedOver counts the messages between the consumer's position and the first one that the stream still has.
func countPassedOver(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) int64 {
	return int64(stream.State.FirstSeq) - 1 - int64(info.Delivered.Stream)
}

// countSkipped is a lower bound on the messages before the consumer's position that it never got, because each delivery
// takes a consumer sequence. It is 0 for a consumer that was meant to start later than the stream.
func countSkipped(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) int64 {
	if info.Config.DeliverPolicy != jetstream.DeliverAllPolicy {
		return 0
	}
	neverUsed := max(int64(stream.Config.FirstSeq)-1, 0) // a stream may be set to begin at a later sequence
	return int64(info.Delivered.Stream) - neverUsed - int64(info.Delivered.Consumer)
}

// wasThereFromTheStart guesses that the stream had deleted nothing yet when the consumer was created.
func wasThereFromTheStart(stream *jetstream.StreamInfo, info *jetstream.ConsumerInfo) bool {
	// An interest stream keeps nothing until it has a consumer, and a mirror has the sequences of an older stream.
	if stream.Config.Retention == jetstream.InterestPolicy || stream.Config.Mirror != nil {
		return false
	}
	return info.Created.Sub(stream.Created) < setupTime
}
