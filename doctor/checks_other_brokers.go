package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// brokerChecks inspect a broker that is not RabbitMQ, as its driver surveyed it.
var brokerChecks = []Check{
	{
		ID: "HF120", Title: "queue that is missing, or that the doctor may not look at", Needs: SourceBroker, Runbook: credentialsRunbook,
		Find: func(f *Facts) (found []Finding) {
			for i := range f.Broker.Survey.Sources {
				s := &f.Broker.Survey.Sources[i]
				if s.Err == nil {
					continue
				}
				one := Finding{
					Severity: Error, Subject: sourceSubject(s), Summary: "no consumer can use this queue as it is",
					Evidence: []string{s.Err.Error()},
					Notice:   "work from this queue has stopped",
					Remedy:   []string{"Fix what is named above, and look again:", "holdfast doctor"},
				}
				switch {
				case errors.Is(s.Err, broker.ErrMissing):
					one.Summary, one.Remedy = describeMissing(f.Broker.Product)
				case errors.Is(s.Err, broker.ErrPermission):
					one.Severity = Warning
					one.Summary = "these credentials may not look at this queue"
					one.Notice = "nothing yet, but the doctor cannot see what goes wrong here"
					one.Remedy = []string{"Grant what is named above. docs/brokers/permissions.md has the whole list."}
				}
				found = append(found, one)
			}
			return found
		},
	},
	{
		ID: "HF121", Title: "messages that no consumer will ever get", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			total := len(s.Stranded) + s.MoreStranded
			if total == 0 {
				return nil
			}
			evidence := []string{"sequence numbers: " + cmp.Or(strings.Join(truncateList(s.Stranded), ", "), "not known")}
			if s.NativeLimit > 0 {
				evidence = append(evidence, fmt.Sprintf("the broker stops after %d deliveries", s.NativeLimit))
			}
			remedy := []string{"See those that can be found, and then replay or discard them:", listParkedCommand(f, s)}
			// On JetStream, a queue is named STREAM/CONSUMER.
			if stream, consumer, ok := strings.Cut(s.Queue, "/"); ok && !s.OtherClient {
				remedy = append(remedy,
					"Remove the limit, so that no more follow. It does not bring these back.",
					"nats consumer edit --max-deliver=-1 "+textfmt.ShellOperands(stream, consumer),
				)
			}
			return &Finding{
				Severity: Error, Summary: fmt.Sprintf("the broker will never deliver at least %s of this queue", count(int64(total), "message")),
				Evidence: evidence,
				Notice:   "these messages are never processed, unless somebody replays them",
				Remedy:   remedy,
				Limits:   "the doctor cannot tell how far their handlers got",
			}
		}),
	},
	{
		ID: "HF122", Title: "dead letters that the broker does not keep", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if s.DeadErr == nil {
				return nil
			}
			destination := fmt.Sprintf("it goes to %q", s.Dead)
			if s.Dead == "" {
				destination = "it goes nowhere"
			}
			return &Finding{
				Severity: Error, Summary: fmt.Sprintf("the broker removes a message after %d deliveries, and nothing keeps it", s.NativeLimit),
				Evidence: []string{destination, s.DeadErr.Error()},
				Notice:   "messages that reach the limit are lost, or are redelivered for ever",
				Remedy:   []string{"Create a dead-letter queue, and allow the broker to write to it. Then look again:", "holdfast doctor"},
				Limits:   "messages that are gone already cannot be counted",
			}
		}),
	},
	{
		ID: "HF123", Title: "dead letters that the broker deletes too soon", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if len(s.DeadBounds) == 0 {
				return nil
			}
			return &Finding{
				Severity: Warning, Summary: "the broker can delete dead letters before anybody has looked at them",
				Evidence: truncateList(s.DeadBounds),
				Notice:   "the dead-letter queue is empty, although some messages were never processed",
				Remedy:   []string{"Raise the retention of the dead-letter queue as far as the broker allows."},
				Limits:   "few messages end up there, if any, while the service uses Holdfast",
			}
		}),
	},
	{
		ID: "HF124", Title: "broker's delivery limit below the service's attempts", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			attempts := (holdfast.Policy{}).Attempts()
			whose := "the default backoff schedule"
			if f.Service != nil && len(f.Service.Rungs) > 0 {
				attempts = len(f.Service.Rungs) + 1 // the first attempt, and one after each delay
				whose = "the service's backoff schedule"
			}
			// On these brokers, a Holdfast consumer sends a message back as a fresh copy before it reaches the limit.
			consumerAvoidsLimit := f.Broker.Survey.Product == "Amazon SQS" || f.Broker.Survey.Product == "Google Cloud Pub/Sub"
			limitIsTooLow := s.NativeLimit != 0 && s.NativeLimit <= attempts
			if s.OtherClient || consumerAvoidsLimit || !limitIsTooLow {
				return nil
			}
			return &Finding{
				Severity: Warning, Summary: fmt.Sprintf("the broker removes a message after %d deliveries, and the service needs %d attempts", s.NativeLimit, attempts),
				Evidence: []string{fmt.Sprintf("limit %d, to %s; %d attempts by %s", s.NativeLimit, cmp.Or(s.Dead, "nowhere"), attempts, whose)},
				Notice:   "messages are dead-lettered or lost, instead of being parked with a reason",
				Remedy:   []string{"Raise the broker's limit well above the attempts: releases and crashes count, too.", "Or give the service a shorter backoff schedule."},
				Limits:   "the default backoff schedule is assumed unless you pass --backoff",
			}
		}),
	},
	{
		ID: "HF125", Title: "queue whose failed messages cannot be parked or held", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if s.ParkedErr == nil {
				return nil
			}
			return &Finding{
				Severity: Error, Summary: "failed messages of this queue cannot be parked or held",
				Evidence: []string{s.ParkedErr.Error()},
				Notice:   "its consumer does not start, or gives failing messages back again and again",
				Remedy:   []string{"Fix what is named above, and look again:", "holdfast doctor"},
			}
		}),
	},
	{
		ID: "HF126", Title: "rule of the broker that deletes parked or held messages", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, same := range groupByParkedBounds(f.Broker.Survey.Sources) {
				first := same[0]
				evidence := first.ParkedBounds
				if len(same) > 1 {
					evidence = append(slices.Clone(evidence), fmt.Sprintf("%d queues have this problem", len(same)))
				}
				found = append(found, Finding{
					Severity: Error, Subject: sourceSubject(first), Summary: "the broker can delete messages that must be kept",
					Evidence: truncateList(evidence),
					Notice:   "parked or held messages disappear without a trace",
					Remedy:   []string{"Remove the rule, or raise it as far as the broker allows. See what is there now:", listParkedCommand(f, first)},
					Limits:   "messages that are gone already cannot be counted",
				})
			}
			return found
		},
	},
	{
		ID: "HF127", Title: "parked message that the broker will soon delete", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if !parkedExpiresSoon(s) {
				return nil
			}
			left := max(s.ParkedRetention-s.ParkedOldest, 0).Round(time.Minute)
			return &Finding{
				Severity: Error, Summary: fmt.Sprintf("the broker deletes the oldest parked message in %s", left),
				Evidence: []string{fmt.Sprintf("%s parked, the oldest for %s; the broker keeps them for %s", count(int64(s.Parked), "message"), formatAge(s.ParkedOldest), formatAge(s.ParkedRetention))},
				Notice:   "nothing yet; after that nobody can replay it",
				Remedy:   []string{"Save the parked messages:", "holdfast export --file parked.jsonl " + textfmt.ShellOperands(s.Queue), "Then replay or discard them."},
			}
		}),
	},
	{
		ID: "HF128", Title: "parked messages that wait for a person", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if s.Parked <= 0 || parkedExpiresSoon(s) { // HF127 reports the latter
				return nil
			}
			severity := Info
			summary := countWaiting(int64(s.Parked), "failed message") + " for a person"
			if s.ParkedOldest >= f.Limits.WithDefaults().ParkedAge {
				severity = Warning
				summary = "the oldest parked message has waited for " + formatAge(s.ParkedOldest)
			}
			return &Finding{
				Severity: severity, Summary: summary,
				Evidence: []string{count(int64(s.Parked), "message") + " parked"},
				Notice:   "these messages have not been processed",
				Remedy:   []string{listParkedCommand(f, s), "Then replay, discard or export them."},
			}
		}),
	},
	{
		ID: "HF129", Title: "queue that delivers nothing", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if s.Stopped == "" {
				return nil
			}
			remedy := []string{
				"If somebody has paused it, ask them to resume it.",
				"If a limit is reached, see the service's log. Restart a consumer that hangs. If a message fails each time, see it and park it:",
				parkCommand(s.Queue),
			}
			if s.StoppedRemedy != "" {
				remedy = []string{s.StoppedRemedy}
			}
			return &Finding{
				Severity: Error, Summary: "it is " + s.Stopped,
				Evidence: []string{backlogText(s)},
				Notice:   "work from this queue has stopped, although its consumers look healthy",
				Remedy:   remedy,
			}
		}),
	},
	{
		ID: "HF130", Title: "queue with messages and no consumer", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			// Consumers is -1 if the broker does not count them. HF129 reports a stopped queue.
			if s.Consumers != 0 || s.Ready+s.Copies == 0 || s.Stopped != "" {
				return nil
			}
			one := &Finding{
				Severity: Error, Summary: countWaiting(int64(s.Ready+s.Copies), "message") + ", and there is no consumer",
				Evidence: []string{backlogText(s)},
				Notice:   "work from this queue has stopped, and no service reports an error",
				Remedy:   []string{"Start the service that consumes it. If it is already running, restart it."},
				Limits:   "a nightly job looks the same between its runs",
			}
			if s.Next != "" { // the driver knows the record at which another library's consumer group has stopped
				one.Evidence = append(one.Evidence, s.Next)
				one.Remedy = []string{
					"Start the service that consumes it. If it runs, it may keep leaving its group. " + whyMembersLeave,
					"If it crashes on a record, see that one and park it:",
					parkCommand(s.Queue),
				}
			}
			return one
		}),
	},
	{
		ID: "HF131", Title: "queue that is full", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if len(s.Risks) == 0 {
				return nil
			}
			return &Finding{
				Severity: Error, Summary: "the broker deletes waiting messages, or refuses new ones",
				Evidence: truncateList(append(slices.Clone(s.Risks), backlogText(s))),
				Notice:   "published events never arrive, or services cannot publish",
				Remedy:   []string{"If a limit is named above, raise it.", "Then find out why so many messages wait."},
				Limits:   "messages that are gone already cannot be counted",
			}
		}),
	},
	{
		ID: "HF132", Title: "messages that expire before a consumer gets them", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if s.Retention == 0 || s.Oldest < s.Retention/4*3 {
				return nil
			}
			return &Finding{
				Severity: Error, Summary: fmt.Sprintf("the oldest message has waited for %s, and the broker deletes it after %s", formatAge(s.Oldest), formatAge(s.Retention)),
				Evidence: []string{backlogText(s)},
				Notice:   "published events never arrive",
				Remedy:   []string{"Raise the retention first: it may help the messages that are stored already.", "Then find out why nothing is consumed, or why it takes so long."},
			}
		}),
	},
	{
		ID: "HF133", Title: "queue that the broker deletes when nobody consumes it", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(func(f *Facts, s *broker.SourceSurvey) *Finding {
			if s.Expires == 0 || s.Expires >= longestNormalDowntime {
				return nil
			}
			return &Finding{
				Severity: Warning, Summary: "the broker deletes this queue after " + formatAge(s.Expires) + " without a consumer, with its place in the stream",
				Evidence: []string{backlogText(s)},
				Notice:   "after an outage of the service, the events of that time are never processed",
				Remedy:   []string{"Ask the owner to remove the expiry, or raise it above the longest outage."},
			}
		}),
	},
	{
		ID: "HF134", Title: "broker that reports a problem", Needs: SourceBroker, Runbook: "broker-unavailable.md",
		Find: func(f *Facts) (found []Finding) {
			for _, text := range f.Broker.Survey.Trouble {
				subject, summary, _ := strings.Cut(text, ": ")
				found = append(found, Finding{
					Severity: Warning, Subject: subject, Summary: cmp.Or(summary, "the broker reports a problem"),
					Evidence: []string{"reported by " + f.Broker.Product},
					Notice:   "nothing yet; when a machine or disk fails, messages can be out of reach, refused or lost",
					Remedy:   []string{brokerProblemRemedy(summary)},
				})
			}
			return found
		},
	},
	{
		ID: "HF135", Title: "partition whose consumer makes no progress", Needs: SourceBroker, Runbook: "poison-message.md",
		Find: perSource(findStalledPartitions),
	},
	{
		ID: "HF136", Title: "retries and replays that no consumer reads", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(func(_ *Facts, s *broker.SourceSurvey) *Finding {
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
		}),
	},
	{
		ID: "HF137", Title: "messages that are delivered again and again", Needs: SourceBroker, Runbook: "poison-message.md",
		Find: perSource(func(_ *Facts, s *broker.SourceSurvey) *Finding {
			if s.Looping == "" {
				return nil
			}
			return &Finding{
				Severity: Warning, Summary: "its consumers get the same messages again and again, without a limit",
				Evidence: []string{s.Looping, backlogText(s)},
				Notice:   "these messages are not processed; when they fill the limit of unacknowledged messages, all work stops",
				Remedy:   []string{ifOneMessageFails, parkCommand(s.Queue), "Then set a delivery limit, or consume with Holdfast."},
				Limits:   "a service that postpones messages on purpose looks the same",
			}
		}),
	},
	{
		ID: "HF138", Title: "dead letters of other clients that wait for a person", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: func(f *Facts) (found []Finding) {
			for _, queue := range slices.Sorted(maps.Keys(f.Broker.Survey.DeadLetters)) {
				n := int64(f.Broker.Survey.DeadLetters[queue])
				found = append(found, Finding{
					Severity: Info, Subject: fmt.Sprintf("queue %q", queue), Summary: countWaiting(n, "failed message") + " for a person",
					Evidence: []string{count(n, "dead letter")},
					Notice:   "these messages have not been processed",
					Remedy:   []string{"holdfast parked --from " + textfmt.ShellWord(queue), "Then replay, discard or export them."},
					Limits:   "dead letters that your own job has sent again are counted while the broker keeps them",
				})
			}
			return found
		},
	},
	{
		ID: "HF139", Title: "SQS queue that a failing message cannot leave", Needs: SourceBroker, Runbook: "poison-message.md",
		Find: perSource(findNoWayOut),
	},
}

// describeMissing returns the summary and the remedy for a queue that the broker does not know. On Kafka, the service
// may even have run, because Kafka forgets a stopped group that has no offsets.
func describeMissing(product string) (summary string, remedy []string) {
	if product == "Kafka" {
		return "Kafka has no such topic, or no offsets of this group on it", []string{
			"Check that the topic, the group and the cluster are those that the service uses. If the topic is missing, ask its owner to create it.",
			"If the service has run, see its log. Kafka soon forgets a group whose consumers stop before their first commit.",
		}
	}
	return product + " has no such queue", []string{
		"Check that the name, the region, the project and the account are those that the service uses.",
		"If they are, ask the owner to create the queue. Holdfast never does.",
	}
}

// whyMembersLeave names the two causes for which consumers leave a group. Kafka cannot tell them apart.
const whyMembersLeave = "Members leave if they crash, or if a batch outlasts max.poll.interval.ms. The service's log says which."

// findStalledPartitions finds Kafka partitions whose committed offset did not move although records wait.
func findStalledPartitions(_ *Facts, s *broker.SourceSurvey) *Finding {
	if len(s.Stuck) == 0 {
		return nil
	}
	// A short watch and a record's age cannot tell a stall from a slow consumer, and Kafka does not say when a group last
	// committed. So the finding claims only what was seen.
	summary := "the committed offset of " + count(int64(len(s.Stuck)), "partition") + " did not move"
	if s.Watched > 0 {
		summary += fmt.Sprintf(" in %v", roundSeconds(s.Watched))
	}
	finding := &Finding{
		Severity: Warning, Summary: summary,
		Evidence: truncateList(s.Stuck),
		Notice:   "the work for some keys may have stopped, although the consumers look healthy",
		Remedy: []string{
			"A slow consumer that commits rarely looks the same: run this again in a few minutes, and compare the offset.",
			"If it has stayed, search the service's log for it. If a batch outlasts max.poll.interval.ms, raise that, or lower max.poll.records.",
			"If a handler hangs, restart the service.",
			"Only if the offset has stayed, and another library fails on the record again and again, see it and park it:",
			parkCommand(s.Queue),
		},
		Limits: "the doctor watches for a few seconds: a consumer that is far behind and commits rarely looks the same",
	}
	if s.Left+s.Joined > 0 {
		churn := fmt.Sprintf("in %v, %s left the group and %d joined", roundSeconds(s.Watched), count(int64(s.Left), "member"), s.Joined)
		finding.Evidence = append(slices.Clone(finding.Evidence), churn)
	}
	return finding
}

// findNoWayOut finds an SQS queue that has no redrive policy, and that Holdfast does not consume. For an empty queue
// that is only a remark, because its first consumer may yet be Holdfast's, which needs no redrive policy.
func findNoWayOut(f *Facts, s *broker.SourceSurvey) *Finding {
	if f.Broker.Survey.Product != "Amazon SQS" || !s.OtherClient {
		return nil
	}
	hasRedrivePolicy := s.NativeLimit > 0
	if hasRedrivePolicy || isDeadLetterQueue(&f.Broker.Survey, s.Queue) {
		return nil
	}
	severity := Warning
	if s.Ready+s.Unsettled == 0 {
		severity = Info
	}
	finding := &Finding{
		Severity: severity, Summary: "a message that always fails has no way out of this queue",
		Evidence: []string{"it has no redrive policy, and no parked queue of Holdfast", backlogText(s)},
		Notice:   "such a message comes back again and again, and SQS deletes it after " + formatAge(s.Retention),
		Remedy: []string{
			"Give the queue a dead-letter queue and a redrive policy. SQS then also moves the messages that fail now. See docs/consume/keep-your-library.md.",
			"Then see them, and replay them after the fix:", listParkedCommand(f, s),
		},
		Limits: "a service that sets failed messages aside by itself, or uses Holdfast in another namespace, looks the same",
	}
	if s.Unsettled > 0 {
		finding.Remedy = slices.Insert(finding.Remedy, 0, fmt.Sprintf("If messages come back although they succeed, make the service delete each one within the visibility timeout, which is %s. "+
			"A redrive policy does not cure that.", formatAge(s.AckWait)))
	}
	return finding
}

// isDeadLetterQueue reports whether a queue is named for failures, or another surveyed queue sends its dead letters
// there.
func isDeadLetterQueue(survey *broker.Survey, queue string) bool {
	return queuename.ForFailures(queue) || slices.ContainsFunc(survey.Sources, func(s broker.SourceSurvey) bool { return s.Dead == queue })
}

// perSource makes a [Check].Find that runs find on each queue that could be surveyed, and fills in the subject. find
// returns nil for a healthy queue.
func perSource(find func(*Facts, *broker.SourceSurvey) *Finding) func(*Facts) []Finding {
	return func(f *Facts) (found []Finding) {
		for i := range f.Broker.Survey.Sources {
			s := &f.Broker.Survey.Sources[i]
			if s.Err != nil {
				continue
			}
			if finding := find(f, s); finding != nil {
				finding.Subject = sourceSubject(s)
				found = append(found, *finding)
			}
		}
		return found
	}
}

func sourceSubject(s *broker.SourceSurvey) string { return fmt.Sprintf("queue %q", s.Queue) }

// listParkedCommand returns the command that lists a source's parked messages.
func listParkedCommand(f *Facts, s *broker.SourceSurvey) string {
	text := "holdfast parked "
	if given := f.Names.Namespaces; len(given) > 0 && given[0] != "holdfast" { // the command would find nothing in the default namespace
		text += "--namespace " + textfmt.ShellWord(given[0]) + " "
	}
	return text + textfmt.ShellOperands(s.Queue)
}

// blindSpots lists the facts that the broker could not report.
func (b *BrokerFacts) blindSpots() (all []string) {
	all = append(all, b.Survey.Unknown...)
	for i := range b.Survey.Sources {
		for _, text := range b.Survey.Sources[i].Unknown {
			all = append(all, sourceSubject(&b.Survey.Sources[i])+": "+text)
		}
	}
	return all
}

// standingPartitions returns [Report.Standing]. It lists the partitions that have not moved, but for too short a time
// to call them stuck. It also lists those behind an open transaction, which is no finding, because a healthy producer
// has open transactions too.
func (b *BrokerFacts) standingPartitions() (all []string) {
	for i := range b.Survey.Sources {
		s := &b.Survey.Sources[i]
		for _, text := range slices.Concat(truncateList(s.Blocked), truncateList(s.Standing)) {
			all = append(all, sourceSubject(s)+": "+text)
		}
	}
	return all
}

// groupByParkedBounds groups the queues by the rules that can delete their parked messages. Queues that share a parked
// queue have the same rules, and so get one finding.
func groupByParkedBounds(sources []broker.SourceSurvey) (groups [][]*broker.SourceSurvey) {
	groupIndex := map[string]int{}
	for i := range sources {
		s := &sources[i]
		if s.Err != nil || len(s.ParkedBounds) == 0 {
			continue
		}
		key := strings.Join(s.ParkedBounds, "\n")
		n, ok := groupIndex[key]
		if !ok {
			n = len(groups)
			groupIndex[key] = n
			groups = append(groups, nil)
		}
		groups[n] = append(groups[n], s)
	}
	return groups
}

// parkedExpiryWarning is how long before a parked message expires somebody must be told.
const parkedExpiryWarning = 24 * time.Hour

// parkedExpiresSoon reports whether the broker is about to delete a parked message.
func parkedExpiresSoon(s *broker.SourceSurvey) bool {
	expiryIsKnown := s.ParkedRetention > 0 && s.ParkedOldest > 0
	timeLeft := s.ParkedRetention - s.ParkedOldest
	return s.Parked > 0 && expiryIsKnown && timeLeft < parkedExpiryWarning
}

// backlogText describes a queue's backlog.
func backlogText(s *broker.SourceSurvey) string {
	text := fmt.Sprintf("%d waiting, %d with consumers", s.Ready, s.Unsettled)
	if s.Copies > 0 {
		text += fmt.Sprintf(", %d held or waiting for a retry", s.Copies)
	}
	if s.Oldest > 0 {
		text += "; the oldest has waited for " + formatAge(s.Oldest)
	}
	return text
}

// longestNormalDowntime is how long a healthy service may be stopped.
const longestNormalDowntime = 7 * 24 * time.Hour

// brokerProblemRemedy returns the remedy for a problem that a driver has reported. The JetStream driver ends its report
// of a full disk with ": restart " and the server, which becomes the remedy.
func brokerProblemRemedy(summary string) string {
	if _, server, found := strings.Cut(summary, ": restart "); found {
		return "Check that its disk has room, and restart " + server + "."
	}
	return "Tell whoever runs the broker."
}
