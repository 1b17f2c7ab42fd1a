package console

import (
	"time"

	"github.com/holdfast-mq/holdfast/doctor"
)

type findingsPage struct {
	LookedAt time.Time        `json:"looked_at,omitzero"`
	Error    string           `json:"error,omitempty"` // why there is no newer poll
	Findings []doctor.Finding `json:"findings"`
	Blind    []string         `json:"blind,omitempty"`
	Checks   int              `json:"checks"`
	Map      queueMap         `json:"map"`
}

func showFindings(rc *requestContext) (page findingsPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	doctorResult := rc.Look()
	page = findingsPage{Findings: doctorResult.Report.Findings, Blind: doctorResult.Report.Blind, Checks: doctorResult.Report.Ran}
	if page.Map = rc.drawMap(doctorResult, s.queues, status.Backlogs); doctorResult.Facts != nil {
		page.LookedAt = doctorResult.Facts.Now
	}
	if doctorResult.Err != nil {
		page.Error = doctorResult.Err.Error()
	}
	return page, nil
}
