package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// maxPartitionLines is how many partitions with the same problem are named.
const maxPartitionLines = 2

// surveyReport makes the [QueueReport] on a broker other than RabbitMQ, from the status report ("survey") of its
// driver, and from the watch if there was one.
func surveyReport(facts *doctor.Facts, queue string) QueueReport {
	survey := &facts.Broker.Survey
	i := slices.IndexFunc(survey.Sources, func(s broker.SourceSurvey) bool { return s.Queue == queue })
	if i < 0 {
		return Unchecked("the doctor has not examined this queue")
	}
	s := &survey.Sources[i]
	if s.Err != nil {
		return Unchecked(s.Err.Error())
	}
	r := QueueReport{
		Activity:   slices.Concat(describeSurveyedConsumers(s), describeUnsettled(s), describeRedeliveries(s)),
		Checked:    []string{"limits", "dead-lettering"},
		NotChecked: slices.Concat(survey.Unknown, s.Unknown),
		Lagging:    slices.Concat(describeNearLimit(s), describeLongExpiry(s)),
	}
	if s.BehindKey > 0 {
		r.Activity = append(r.Activity, "a blocked key goes on when its failed record is done or parked. Until then, other tools show its whole partition as lag")
	}
	if s.Missed != "" { // the broker has deleted messages that the consumers never got
		r.Lagging = append(r.Lagging, s.Missed)
	} else if len(s.PastLimits) > 0 {
		r.NotChecked = append(r.NotChecked, "earlier losses, which the broker does not count: "+strings.Join(s.PastLimits, "; "))
	}
	judged := facts.Judgement("", queue)
	hasNothingLeft := judged != nil && !judged.Watch.Last().HasWork()
	if survey.Offsets && s.Consumers > 0 && hasNothingLeft {
		r.Activity = append(r.Activity, "the group has no record left to read, so even a new member gets only new ones")
	}
	if s.Consumers >= 0 { // otherwise the broker does not count them
		r.Checked = slices.Insert(r.Checked, 0, "consumers")
	} else if s.WaitingPulls == nil { // nor does it count their open requests for messages
		r.NotChecked = append(r.NotChecked, "who consumes it: the broker does not say")
	}
	r.addMovement(facts.Broker, s, judged)
	return r
}

// addMovement says whether the queue's messages move, and which settings may be why not. judged is nil without a sample.
func (r *QueueReport) addMovement(facts *doctor.BrokerFacts, s *broker.SourceSurvey, judged *doctor.Judged) {
	settings := facts.Settings[s.Queue]
	r.Activity = append(r.Activity, settings.Notes...)
	switch {
	case IsExplained(s):
		r.Unwatched = true // the report has the cause
	case judged == nil:
		r.couldNotWatch(fmt.Sprint(facts.Watches[s.Queue].Err))
	default:
		r.Activity = append(describeCounts(judged.Watch), r.Activity...)
		if _, wasWatched := facts.Watches[s.Queue]; wasWatched {
			r.Checked = append(r.Checked, "backlog")
		}
		r.addDiagnosis(judged)
		if !judged.IsWell {
			r.Lagging = append(r.Lagging, settings.Causes...)
		}
	}
	r.Lagging = append(r.Lagging, settings.Warnings...)
}

// describeNearLimit warns before a queue has reached its limit of unacknowledged messages. The diagnosis says once it has.
func describeNearLimit(s *broker.SourceSurvey) []string {
	if s.UnsettledLimit < minSignificant || s.Unsettled < s.UnsettledLimit*9/10 || s.Unsettled >= s.UnsettledLimit && s.Ready > 0 {
		return nil
	}
	return []string{"it is near that limit of unacknowledged messages, at which the broker delivers no new one"}
}

// describeLongExpiry names an expiry that is too long for a finding, such as Pub/Sub's default of 31 days.
func describeLongExpiry(s *broker.SourceSurvey) []string {
	if s.Expires < doctor.LongestNormalDowntime {
		return nil
	}
	return []string{"the broker deletes this queue, and what waits in it, after " + textfmt.Age(s.Expires) + " without a consumer"}
}

func describeSurveyedConsumers(s *broker.SourceSurvey) []string {
	var all []consumer
	for _, client := range s.Clients {
		c := consumer{name: client.Name, host: client.Host}
		if client.Prefetch > 0 {
			c.settings = fmt.Sprint("prefetch ", client.Prefetch)
		}
		// If the broker assigns partitions, show the count of each consumer, even if it is 0.
		if slices.ContainsFunc(s.Clients, func(other broker.Client) bool { return other.Partitions > 0 }) {
			c.counts = []count{{n: int64(client.Partitions), what: "partition", isNoun: true}}
		}
		all = append(all, c)
	}
	switch {
	case len(all) > 0:
		return describeConsumers(all, false)
	case s.WaitingPulls != nil:
		return []string{"requests of consumers that wait for a message: " + textfmt.Number(int64(*s.WaitingPulls))}
	case s.Consumers == 0:
		return []string{"no consumer"}
	case s.Consumers > 0:
		return []string{textfmt.Amount(int64(s.Consumers), "consumer")}
	}
	return nil
}

// describeUnsettled counts the messages that are delivered and not acknowledged. It adds the settings that decide when
// the broker delivers one again, and when it stops delivering.
func describeUnsettled(s *broker.SourceSurvey) []string {
	if s.AckWait == 0 && s.UnsettledLimit == 0 {
		return nil
	}
	if s.Unsettled == 0 && s.UnsettledLimit == 0 { // give no count: on Pub/Sub, 0 may mean that it is unknown
		return []string{fmt.Sprintf("its %s is %s", s.AckWaitName, timetext.Exact(s.AckWait))}
	}
	text := textfmt.Number(int64(s.Unsettled)) + " delivered and not " + cmp.Or(s.Acknowledged, "acknowledged")
	if s.UnsettledLimit > 0 {
		text += ", of at most " + textfmt.Number(int64(s.UnsettledLimit))
	}
	if s.AckWait > 0 {
		text += fmt.Sprintf("; the %s of %s is how long the broker waits for a consumer's answer, unless the consumer extends it or asks for a later retry", s.AckWaitName, timetext.Exact(s.AckWait))
	}
	return []string{text}
}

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
	if s.AckWaitName != "" && s.AckWait == 0 {
		lines = append(lines, "its "+s.AckWaitName+" is 0s, so a delivered message can come again at once, unless the consumer sets its own timeout")
	}
	if s.MessageGroups && s.Unsettled > 0 && s.Ready > 0 {
		lines = append(lines, "in a FIFO queue, a message that is not deleted blocks the later ones of the same message group; SQS does not say in which groups messages wait")
	}
	return lines
}
