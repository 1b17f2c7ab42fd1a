package doctorcmd

import (
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// The lines of --output json.
type (
	findingLine struct {
		Type string `json:"type"` // "finding"; with --watch also "new" or "gone"
		doctor.Finding
	}
	acceptedLine struct {
		Type string `json:"type"` // always "accepted": a finding that the file of --baseline accepts
		doctor.Accepted
	}
	staleLine struct {
		Type string `json:"type"` // always "baseline": an entry of the baseline that has no effect
		doctor.Stale
	}
	uncheckedLine struct {
		Type string `json:"type"` // always "blind": something could not be checked
		Text string `json:"text"`
	}
	summaryLine struct {
		Type       string          `json:"type"` // always "summary"
		ExaminedAt time.Time       `json:"examined_at"`
		Errors     int             `json:"errors"`
		Warnings   int             `json:"warnings"`
		Infos      int             `json:"infos"`
		Accepted   int             `json:"accepted"`
		Ran        int             `json:"ran"`
		Skipped    int             `json:"skipped"`
		Sources    []doctor.Source `json:"sources"`
		Missed     []doctor.Source `json:"missed,omitempty"`
	}
)

func (d *doctorRun) emitReport(rep doctor.Report) error {
	var errs []error
	for _, f := range rep.Findings {
		errs = append(errs, d.EmitJSON(findingLine{"finding", f}))
	}
	for _, a := range rep.Accepted {
		errs = append(errs, d.EmitJSON(acceptedLine{"accepted", a}))
	}
	for _, s := range rep.Stale {
		errs = append(errs, d.EmitJSON(staleLine{"baseline", s}))
	}
	for _, text := range rep.Blind {
		errs = append(errs, d.EmitJSON(uncheckedLine{"blind", text}))
	}
	// Standing has the queues that make no progress, but for which it is too early for a finding. They get the
	// type "blind", which scripts already know as something that could not be checked.
	for _, text := range rep.Standing {
		errs = append(errs, d.EmitJSON(uncheckedLine{"blind", text}))
	}
	return errors.Join(append(errs, d.emitSummary(rep))...)
}

func (d *doctorRun) emitSummary(rep doctor.Report) error {
	bySeverity := countBySeverity(rep)
	return d.EmitJSON(summaryLine{
		Type: "summary", ExaminedAt: d.Now().UTC(), Errors: bySeverity[doctor.Error], Warnings: bySeverity[doctor.Warning], Infos: bySeverity[doctor.Info],
		Accepted: len(rep.Accepted), Ran: rep.Ran, Skipped: rep.Skipped, Sources: rep.Sources, Missed: rep.Missed,
	})
}
