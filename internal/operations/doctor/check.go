package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// Check finds one kind of fault.
type Check struct {
	// ID is HF and three digits, and never used again for another check.
	ID string

	// Title says what the check finds, as "dead-letter exchange that does not exist".
	Title string

	// Needs is the source of the check's facts. The check is skipped without it.
	Needs Source

	// Find returns the faults that the facts show. It may be called from many goroutines, and changes nothing. [Run]
	// fills in each finding's ID, and its Runbook if that is empty.
	Find func(*Facts) []Finding

	// Flow marks a check of whether messages move. Its findings about a queue that is down are dropped, because they
	// follow from the outage, which has its own finding.
	Flow bool

	// Runbook names the page that says what to do about its findings: see [Finding].Runbook.
	Runbook string
}

// Source is where facts come from. The set is closed.
type Source string

// The sources.
const (
	SourceRabbitMQ   Source = "rabbitmq"   // RabbitMQ's management API. Without its statistics, consumers, alarms and traffic are unknown
	SourceStore      Source = "store"      // the database of an outbox and an inbox
	SourceFailures   Source = "failures"   // a failure store: the database into which holdfast serve moves failed messages
	SourcePrometheus Source = "prometheus" // the Prometheus that evaluates the alert rules
	SourceBroker     Source = "broker"     // the admin API of a broker that is not RabbitMQ
	SourceService    Source = "service"    // what a service is configured to do, and its credentials
	SourceManifests  Source = "manifests"  // exported topologies of services
)

// The values of [Check].Runbook, which are pages in docs/runbooks.
const (
	bindingRunbook     = "binding-nothing-publishes.md"
	brokerRunbook      = "broker-unavailable.md"
	confirmRunbook     = "confirm-never-arrives.md"
	crashRunbook       = "consumer-crash.md"
	credentialsRunbook = "credential-drift.md"
	deadLetterRunbook  = "dead-letter-accumulation.md"
	duplicateRunbook   = "duplicate-delivery.md"
	monitoringRunbook  = "index.md"
	orderRunbook       = "out-of-order.md"
	poisonRunbook      = "poison-message.md"
)

// checkGroups has the tables of checks, one for each subject.
//
// HF031, HF034, HF035, HF041, HF042, HF044, HF046 and HF049 are tested only on synthetic data, because they need a
// plugin, a cluster or another clock. HF005 is not confirmed on a real broker: RabbitMQ 4.3 obeys a delivery limit of
// -1 in a policy.
var checkGroups = [][]Check{deadLetterChecks, consumerChecks, failedMessageChecks, nodeChecks, deployChecks, storeChecks, failureChecks, brokerChecks, prometheusChecks}

// Checks returns all checks, in the order of their ids.
func Checks() []Check {
	all := slices.Concat(checkGroups...)
	slices.SortFunc(all, func(a, b Check) int { return strings.Compare(a.ID, b.ID) })
	return all
}

// Report is the result of running the checks.
type Report struct {
	Findings []Finding `json:"findings"` // worst first, then by id and subject

	// Accepted are the findings that a [Baseline] accepts. Stale are the baseline's entries that have no effect.
	Accepted []Accepted `json:"accepted,omitempty"`
	Stale    []Stale    `json:"stale,omitempty"`

	// Blind lists the blind spots: what could not be inspected, and why.
	Blind []string `json:"blind,omitempty"`

	// Standing lists the queues in which work waits and has not been seen to succeed, but which may be healthy: a batch, a
	// backoff or a transaction can take minutes. These are not findings, so they do not count in [Report.Worst].
	Standing []string `json:"standing,omitempty"`

	// Sources are the sources that were read. Missed are those that were requested but gave nothing.
	Sources []Source `json:"sources,omitempty"`
	Missed  []Source `json:"missed,omitempty"`

	// Checks are the selected checks; Ran and Skipped count them.
	Checks  []Check `json:"-"`
	Ran     int     `json:"ran"`
	Skipped int     `json:"skipped"`
}

// DidRun reports whether the source of a check was available.
func (r Report) DidRun(c Check) bool { return slices.Contains(r.Sources, c.Needs) }

// didRunID is DidRun for a check's id. It is false for a check that was not selected.
func (r Report) didRunID(id string) bool {
	return slices.ContainsFunc(r.Checks, func(c Check) bool { return c.ID == id && r.DidRun(c) })
}

// Worst is the highest severity of the findings, and 0 without one.
func (r Report) Worst() Severity {
	if len(r.Findings) == 0 {
		return 0
	}
	return r.Findings[0].Severity
}

// Examine runs every check whose source is among the facts.
func Examine(f *Facts) Report { return Run(f, Checks()) }

// Run runs the given checks. It skips a check whose source is not among the facts.
func Run(f *Facts, checks []Check) Report {
	r := Report{Sources: f.availableSources(), Missed: f.Missed, Checks: checks}
	for _, c := range checks {
		if !r.DidRun(c) {
			r.Skipped++
			continue
		}
		r.Ran++
		r.Findings = append(r.Findings, c.run(f)...)
	}
	r.Blind = f.blindSpots()
	r.Standing = f.standing()
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		if a.Severity != b.Severity {
			return int(b.Severity - a.Severity)
		}
		return strings.Compare(a.ID+a.Subject, b.ID+b.Subject)
	})
	return r
}

// run calls c.Find and completes the findings. It turns a panic into a finding, so that one broken check does not stop
// the others.
func (c Check) run(f *Facts) (found []Finding) {
	defer func() {
		if panicked := recover(); panicked != nil {
			found = []Finding{{
				ID: c.ID, Severity: Warning, Subject: "check " + c.ID, Summary: "the check itself failed: report this as a bug in Holdfast",
				Evidence: []string{fmt.Sprint(panicked)}, Notice: "nothing, but the doctor misses the problems that this check would find",
				Remedy: []string{"report it with the versions of holdfast and of the broker"},
			}}
		}
	}()
	found = c.Find(f)
	if c.Flow {
		down := f.downQueueSubjects()
		found = slices.DeleteFunc(found, func(finding Finding) bool { return down[finding.Subject] })
	}
	for i := range found {
		found[i].ID = c.ID
		if found[i].Runbook == "" {
			found[i].Runbook = c.Runbook
		}
	}
	return found
}
