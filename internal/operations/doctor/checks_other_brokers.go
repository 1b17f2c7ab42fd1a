package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// brokerChecks inspect a broker other than RabbitMQ. They read its driver's status report, a [broker.Survey], which
// calls each queue that a service consumes a source. Most of their functions are in checks_other_brokers_*.go.
var brokerChecks = []Check{
	{
		ID: "HF120", Title: "queue that is missing, or that the doctor may not look at", Needs: SourceBroker, Runbook: credentialsRunbook,
		Find: findUnusableQueues,
	},
	{
		ID: "HF121", Title: "messages that no consumer will ever get", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(findStranded),
	},
	{
		ID: "HF122", Title: "dead letters that the broker does not keep", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(findLostDeadLetters),
	},
	{
		ID: "HF123", Title: "dead letters that the broker deletes too soon", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(findShortLivedDeadLetters),
	},
	{
		ID: "HF124", Title: "broker's delivery limit below the service's attempts", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(findLowDeliveryLimit),
	},
	{
		ID: "HF125", Title: "queue whose failed messages cannot be parked or held", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(findNowhereToPark),
	},
	{
		ID: "HF126", Title: "rule of the broker that deletes parked or held messages", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: findRulesThatDeleteParked,
	},
	{
		ID: "HF127", Title: "parked message that the broker will soon delete", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(findExpiringParked),
	},
	{
		ID: "HF128", Title: "parked messages that wait for a person", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(findParked),
	},
	{
		ID: "HF129", Title: "queue that delivers nothing", Needs: SourceBroker, Runbook: crashRunbook,
		Find: func(f *Facts) []Finding { return append(perSource(findStoppedQueue)(f), findJudged("HF129")(f)...) },
	},
	{
		ID: "HF130", Title: "queue with messages and no consumer", Needs: SourceBroker, Runbook: crashRunbook,
		Find: findJudged("HF130"),
	},
	{
		ID: "HF131", Title: "queue that is full", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(findLimitsReached),
	},
	{
		ID: "HF132", Title: "messages that expire before a consumer gets them", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(findExpiringBacklog),
	},
	{
		ID: "HF133", Title: "queue that the broker deletes when nobody consumes it", Needs: SourceBroker, Runbook: crashRunbook,
		Find: perSource(findQueueDeletedWhenIdle),
	},
	{
		ID: "HF134", Title: "broker that reports a problem", Needs: SourceBroker, Runbook: brokerRunbook,
		Find: findBrokerProblems,
	},
	{
		ID: "HF135", Title: "partition or queue whose consumers make no progress", Needs: SourceBroker, Runbook: poisonRunbook,
		Find: findJudged("HF135"),
	},
	{
		ID: "HF136", Title: "retries and replays that no consumer reads", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: perSource(findUnreadRetries),
	},
	{
		ID: "HF137", Title: "messages that are delivered again and again", Needs: SourceBroker, Runbook: poisonRunbook,
		Find: findJudged("HF137"),
	},
	{
		ID: "HF138", Title: "dead letters of other clients that wait for a person", Needs: SourceBroker, Runbook: deadLetterRunbook,
		Find: findOtherClientsDeadLetters,
	},
	{
		ID: "HF139", Title: "SQS queue that a failing message cannot leave", Needs: SourceBroker, Runbook: poisonRunbook,
		Find: perSource(findMissingRedrivePolicy),
	},
}

// findUnusableQueues reports the queues that could not be surveyed. The checks that use [perSource] skip those.
func findUnusableQueues(f *Facts) (found []Finding) {
	for i := range f.Broker.Survey.Sources {
		s := &f.Broker.Survey.Sources[i]
		if s.Err == nil {
			continue
		}
		finding := Finding{
			Severity: Error, Subject: sourceSubject(s), Summary: "no consumer can use this queue as it is",
			Evidence: []string{s.Err.Error()},
			Notice:   "work from this queue has stopped",
			Remedy:   []string{"Fix what is named above, and look again:", "holdfast doctor"},
		}
		switch {
		case errors.Is(s.Err, broker.ErrMissing):
			finding.Summary, finding.Remedy = describeMissing(&f.Broker.Survey)
		case errors.Is(s.Err, broker.ErrPermission):
			finding.Severity = Warning
			finding.Summary = "these credentials may not look at this queue"
			finding.Notice = "nothing yet, but the doctor cannot see what goes wrong here"
			finding.Remedy = []string{"Grant what is named above. docs/brokers/README.md links to each broker's permissions."}
		}
		found = append(found, finding)
	}
	return found
}

// findBrokerProblems passes on the problems of the whole broker that the driver has seen. Each reads "subject:
// summary".
func findBrokerProblems(f *Facts) (found []Finding) {
	for _, problem := range f.Broker.Survey.Trouble {
		subject, summary, _ := strings.Cut(problem, ": ")
		found = append(found, Finding{
			Severity: Warning, Subject: subject, Summary: cmp.Or(summary, "the broker reports a problem"),
			Evidence: []string{"reported by " + f.Broker.Product},
			Notice:   "nothing yet; when a machine or disk fails, messages can be out of reach, refused or lost",
			Remedy:   []string{brokerProblemRemedy(summary)},
		})
	}
	return found
}

// describeMissing returns the summary and the remedy for a queue that the broker does not know. On Kafka, the service
// may even have run, because Kafka forgets a stopped group that has no offsets.
func describeMissing(survey *broker.Survey) (summary string, remedy []string) {
	if survey.Offsets {
		return survey.Product + " has no such topic, or no offsets of this group on it", []string{
			"Check that the topic, the group and the cluster are those that the service uses. If the topic is missing, ask its owner to create it.",
			"If the service has run, see its log. Kafka soon forgets a group whose consumers stop before their first commit.",
		}
	}
	return survey.Product + " has no such queue", []string{
		"Check that the name, the region, the project and the account are those that the service uses.",
		"If they are, ask the owner to create the queue. Holdfast never does.",
	}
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

// blindSpots lists the facts that the broker could not report.
func (b *BrokerFacts) blindSpots() (all []string) {
	all = append(all, b.Survey.Unknown...)
	for i := range b.Survey.Sources {
		s := &b.Survey.Sources[i]
		for _, text := range s.Unknown {
			all = append(all, sourceSubject(s)+": "+text)
		}
		if err := b.Watches[s.Queue].Err; err != nil && s.Err == nil && !isNoWorkQueue(err) {
			all = append(all, sourceSubject(s)+": "+WhetherItMoves+err.Error())
		}
	}
	return all
}

// WhetherItMoves begins the blind spot of a queue that could not be watched.
const WhetherItMoves = "whether its messages move: "

// isNoWorkQueue reports whether a sample of a queue that exists has failed because that only keeps dead letters.
func isNoWorkQueue(err error) bool {
	return errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrConfig)
}

// backlogText describes a queue's backlog.
func backlogText(s *broker.SourceSurvey) string {
	text := fmt.Sprintf("%d waiting, %d with consumers", s.Ready, s.Unsettled)
	if s.Copies > 0 {
		text += fmt.Sprintf(", %d held or waiting for a retry", s.Copies)
	}
	if s.BehindKey > 0 {
		text += fmt.Sprintf(", %d behind a blocked key", s.BehindKey)
	}
	if s.Oldest > 0 {
		text += "; the oldest has waited for " + formatAge(s.Oldest)
	}
	return text
}

// brokerProblemRemedy returns the remedy for a problem that a driver has reported. The JetStream driver ends its report
// of a full disk with ": restart " and the server, which becomes the remedy. The embedded broker only needs room. Kafka's
// driver also reports a missing page of a ledger.
func brokerProblemRemedy(summary string) string {
	if _, server, found := strings.Cut(summary, ": restart "); found {
		return "Check that its disk has room, and restart " + server + "."
	}
	if strings.Contains(summary, "a page of its ledger is missing") {
		return "Keep a consumer running while keys are blocked, or raise delete.retention.ms of the hold topic. Until the repeats are over, the service must cope with old records."
	}
	if strings.Contains(summary, ": make room there") {
		return "Make room on its disk. It then recovers by itself."
	}
	return "Tell whoever runs the broker."
}
