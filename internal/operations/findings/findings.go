// Package findings sorts the results of the doctor, which checks a broker for problems, by the queue that they concern.
// [Of] prepares them for the monitoring server's list of incidents, and [ForQueue] makes the report about one queue.
//
// Each finding has the id of its check, such as HF020. docs/reference/checks.md lists those.
package findings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

var (
	// shownByQueueState are the checks for what the monitoring server also detects, and shows as a queue's state.
	// Examples are a missing consumer (HF020) and a stuck one (HF022).
	shownByQueueState = strings.Fields("HF020 HF022 HF037 HF038 HF045 HF120 HF130 HF135 HF137")

	// ofSlowness are those of them that only find consumers absent or slow, as they are on purpose during a pause.
	ofSlowness = strings.Fields("HF020 HF022 HF037 HF045 HF130 HF135")

	// aboutFailedMessages are the checks for failed messages that wait for a person, and for problems of the failure
	// store. Those are shown elsewhere: as groups of errors, or as warnings of the store.
	aboutFailedMessages = strings.Fields("HF027 HF128 HF138 HF140 HF141 HF142")

	// acuteChecks find work that has stopped, or is being lost. The others find what may go wrong one day.
	acuteChecks = strings.Fields("HF034 HF039 HF040 HF042 HF047 HF049 HF127 HF129 HF131 HF132")
)

// Of returns the warnings and errors of a report, in the short form for the list of incidents. vhost is that of the
// broker, on RabbitMQ.
func Of(r doctor.Report, vhost string) (all []incident.DoctorFinding) {
	for _, f := range r.Findings {
		if f.Severity < doctor.Warning || slices.Contains(aboutFailedMessages, f.ID) {
			continue
		}
		queue := QueueOf(f, vhost)
		isInOtherVHost := queue == "" && strings.HasPrefix(f.Subject, "queue ")
		isAcute := f.Severity == doctor.Error && slices.Contains(acuteChecks, f.ID)
		all = append(all, incident.DoctorFinding{
			ID: f.ID, Subject: f.Subject, Queue: queue, Summary: f.Summary,
			Acute: isAcute && !isInOtherVHost, OfState: IsOfState(f), OfSlowness: slices.Contains(ofSlowness, f.ID),
		})
	}
	return all
}

// IsOfState reports whether the state of a monitored queue shows the same problem as f.
func IsOfState(f doctor.Finding) bool { return slices.Contains(shownByQueueState, f.ID) }

// Explain returns the findings about one queue, with the restraint as the cause of those that it explains. The doctor
// sees only the broker, so it would advise starting a service that somebody has paused. Explaining twice changes nothing.
func Explain(all []doctor.Finding, by incident.Restraint) []doctor.Finding {
	all = slices.Clone(all)
	for i := range all {
		f := &all[i]
		if by.Cause == "" || !slices.Contains(ofSlowness, f.ID) || strings.HasSuffix(f.Summary, by.Cause) {
			continue
		}
		if by.IsGuess {
			f.Summary += ", perhaps because " + by.Cause
			f.Remedy = append([]string{by.Advice + "."}, f.Remedy...)
			continue
		}
		f.Severity = doctor.Info
		f.Summary += ", because " + by.Cause
		f.Notice = "its messages wait meanwhile"
		f.Remedy = []string{by.Advice + "."}
		f.Limits = ""
		f.Runbook = ""
	}
	slices.SortStableFunc(all, worstFirst)
	return all
}

// QueueOf returns the queue of vhost that a finding is about, or "".
func QueueOf(f doctor.Finding, vhost string) string {
	var queue, subjectVHost string
	scannedNames, _ := fmt.Sscanf(f.Subject, "queue %q in virtual host %q", &queue, &subjectVHost) // most name no virtual host
	if scannedNames == 2 && subjectVHost != vhost {
		return ""
	}
	return queue
}

// About returns the findings whose subject is the queue itself, the worst first.
func About(r doctor.Report, vhost, queue string) (own []doctor.Finding) {
	for _, f := range r.Findings {
		if queue != "" && QueueOf(f, vhost) == queue {
			own = append(own, f)
		}
	}
	slices.SortStableFunc(own, worstFirst)
	return own
}
