package console

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This section puts the doctor's report about one queue on that queue's page.

// reportOn returns what the doctor's last poll says about a queue.
func reportOn(queue incident.Source, doctorPolls []Look) findings.QueueReport {
	i := slices.IndexFunc(doctorPolls, func(poll Look) bool { return poll.Broker == queue.Broker })
	switch {
	case i >= 0 && doctorPolls[i].Err != nil: // do not show an older poll as if it were current
		return findings.Unchecked("the doctor's last poll has failed: " + doctorPolls[i].Err.Error())
	case i < 0 || doctorPolls[i].Facts == nil:
		return findings.Unchecked("the doctor has not examined this broker yet")
	}
	return findings.ForQueue(doctorPolls[i].Facts, doctorPolls[i].Report, doctorPolls[i].VHost, queue.Queue)
}

// dropRepeatedFindings removes findings from Evidence and Incidents if Doctor has them in full. Those two have a short
// form, which begins with the finding's id.
func (page *queuePage) dropRepeatedFindings() {
	if page.Doctor == nil {
		return
	}
	isRepeated := func(text string) bool {
		return slices.ContainsFunc(page.Doctor.Findings, func(f doctor.Finding) bool { return strings.HasPrefix(text, f.ID) })
	}
	page.Evidence = slices.DeleteFunc(page.Evidence, isRepeated)
	page.Incidents = slices.DeleteFunc(page.Incidents, func(inc incident.Incident) bool { return inc.Kind == incident.Finding && isRepeated(inc.Text) })
}

// shownFinding is a finding as the queue's page shows it.
type shownFinding struct {
	doctor.Finding
	Headline string
	IsWorst  bool // the page shows its details at once
}

// DoctorFindings returns the findings of the page's report, the worst first.
func (page queuePage) DoctorFindings() (all []shownFinding) {
	if page.Doctor == nil {
		return nil
	}
	for i, f := range page.Doctor.Findings {
		all = append(all, shownFinding{Finding: f, Headline: findings.Headline(f, page.Queue), IsWorst: i == 0 && page.Doctor.Worst() != nil})
	}
	return all
}

// HiddenReportNote tells a user who sees only some queues that the report is left out. It is empty for those who get the
// report.
func (page queuePage) HiddenReportNote() string {
	if page.Doctor != nil {
		return ""
	}
	return findings.HiddenFromTeams
}

// LeadsWithConsumers is true if the queue's consumers may explain its state, so that the page lists them at its top.
// Otherwise they are among its details.
func (page queuePage) LeadsWithConsumers() bool {
	if page.Doctor == nil {
		return false
	}
	return page.Doctor.Worst() != nil || len(page.Doctor.Lagging) > 0 || page.WaitIsProblem()
}
