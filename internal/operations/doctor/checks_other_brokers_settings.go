package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

// These checks find the settings and limits that keep messages from being processed, on a broker other than RabbitMQ. The
// driver has mostly done the wording: see [broker.SourceSurvey]. A check returns nil if nothing is wrong.

// findStoppedQueue finds a queue from which the broker delivers nothing, as when somebody has paused it. s.Stopped says
// why in words, and is empty for a queue that delivers.
func findStoppedQueue(_ *Facts, s *broker.SourceSurvey) *Finding {
	if s.Stopped == "" {
		return nil
	}
	return &Finding{
		Severity: Error, Summary: "it is " + s.Stopped,
		Evidence: []string{backlogText(s)},
		Notice:   workHasStopped,
		Remedy:   []string{cmp.Or(s.StoppedRemedy, "Ask the queue's owner to change that.")},
	}
}

// findLimitsReached reports limits of the broker that delete unread messages or refuse new ones, now or soon. s.Risks
// describes each of them.
func findLimitsReached(_ *Facts, s *broker.SourceSurvey) *Finding {
	if len(s.Risks) == 0 {
		return nil
	}
	summary := "the broker deletes waiting messages, or refuses new ones"
	remedy := []string{"If a limit is named above, raise it.", "Then find out why so many messages wait."}
	hasBacklog := s.Ready+s.Unsettled+s.Copies+s.BehindKey > 0
	if !hasBacklog {
		summary = "the broker deletes unread messages, or refuses new ones"
		remedy[1] = "Then find out what has used it up, such as an earlier backlog, or that of another consumer."
	}
	switch {
	case len(s.ResetSteps) > 0:
		remedy = slices.Concat(s.ResetSteps, []string{"Then raise the retention, and find out why the group fell so far behind. That brings no deleted record back."})
	case slices.Contains(s.Risks, flow.KeepsAcknowledged):
		summary = "its stream keeps acknowledged messages, and refuses new ones when it is full"
		remedy = []string{
			"If nobody reads finished messages again, give the stream interest retention, or move to one with work-queue retention.",
			"Otherwise give it a max age that it reaches before its limit, or the discard policy old. Both also delete messages that nobody has read.",
			"A higher limit alone only postpones this.",
		}
		if hasBacklog {
			remedy = append(remedy, "If its consumers are far behind, let them catch up before you set a rule that deletes.")
		}
	}
	return &Finding{
		Severity: Error, Summary: summary,
		Evidence: truncateList(append(slices.Clone(s.Risks), backlogText(s))),
		Notice:   "published events never arrive, or services cannot publish",
		Remedy:   remedy,
		Limits:   "messages that are gone already cannot be counted",
	}
}

// findExpiringBacklog finds a queue whose oldest waiting message has used up three quarters of its retention.
func findExpiringBacklog(_ *Facts, s *broker.SourceSurvey) *Finding {
	if s.Retention == 0 || s.Oldest < s.Retention/4*3 {
		return nil
	}
	return &Finding{
		Severity: Error, Summary: fmt.Sprintf("the oldest message has waited for %s, and the broker deletes it after %s", formatAge(s.Oldest), formatAge(s.Retention)),
		Evidence: []string{backlogText(s)},
		Notice:   "published events never arrive",
		Remedy:   []string{"Raise the retention first: it may help the messages that are stored already.", "Then find out why nothing is consumed, or why it takes so long."},
	}
}

// findQueueDeletedWhenIdle finds a queue that the broker would delete during an ordinary downtime of its service.
func findQueueDeletedWhenIdle(_ *Facts, s *broker.SourceSurvey) *Finding {
	maxIdle := s.Expires // how long the queue may be without a consumer; 0 means for ever
	if maxIdle == 0 || maxIdle >= LongestNormalDowntime {
		return nil
	}
	return &Finding{
		Severity: Warning, Summary: "the broker deletes this queue after " + formatAge(maxIdle) + " without a consumer, and what waits for it is not delivered",
		Evidence: []string{backlogText(s)},
		Notice:   "after an outage of the service, the events of that time are never processed",
		Remedy:   []string{"Remove the expiry, or raise it above the longest outage. On JetStream that is inactive_threshold, which a consumer without a durable name always has. On Pub/Sub it is the expiration period."},
	}
}

// LongestNormalDowntime is how long a healthy service may be stopped.
const LongestNormalDowntime = 7 * 24 * time.Hour

// findUnreadRetries finds retries and replays that are never processed. On some brokers they wait in a separate queue,
// which only Holdfast's consumers read, and this service uses another client.
func findUnreadRetries(_ *Facts, s *broker.SourceSurvey) *Finding {
	if s.Unread == "" {
		return nil
	}
	return &Finding{
		Severity: Warning, Summary: "its consumers do not read Holdfast's retries, holds and replays",
		Evidence: []string{s.Unread, backlogText(s)},
		Notice:   "copies that wait are never processed, and replays to this queue are refused",
		Remedy: []string{
			"Run a consumer or sidecar of Holdfast until it has finished the copies that wait.",
			"If the service stays with its client, then delete the retry, hold and parked topics once they are empty; on JetStream, its consumer of the work stream.",
		},
	}
}
