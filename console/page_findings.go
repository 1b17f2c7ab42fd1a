package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// This file has the doctor's page: its findings, and the map of the queues.

// findingsPage shows what the doctor has found on all brokers: settings and states that lose or delay messages.
type findingsPage struct {
	LookedAt time.Time        `json:"looked_at,omitzero"` // the oldest of the brokers' last polls
	Error    string           `json:"error,omitempty"`    // why the latest poll has failed
	Findings []doctor.Finding `json:"findings"`
	Blind    []string         `json:"blind,omitempty"`    // what the doctor could not inspect, and why
	Standing []string         `json:"standing,omitempty"` // Kafka partitions that have not moved, but may be well
	Checks   int              `json:"checks"`             // the most checks that have run on one broker
	Map      queueMap         `json:"map"`
}

func showFindings(rc *requestContext) (page findingsPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	doctorPolls := rc.poller.doctorPolls()
	showBrokerName := len(doctorPolls) > 1
	for _, poll := range doctorPolls {
		page.add(poll, showBrokerName)
	}
	slices.SortStableFunc(page.Findings, func(a, b doctor.Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	page.Map = rc.drawMap(doctorPolls, s.queues, status.Backlogs)
	return page, nil
}

// add adds the report of one broker. With showBrokerName, each of its texts begins with the broker's name.
func (page *findingsPage) add(poll Look, showBrokerName bool) {
	prefix := ""
	if showBrokerName {
		prefix = poll.Broker + ": "
	}
	for _, f := range poll.Report.Findings {
		f.Subject = prefix + f.Subject
		page.Findings = append(page.Findings, f)
	}
	for _, blind := range poll.Report.Blind {
		page.Blind = append(page.Blind, prefix+blind)
	}
	for _, standing := range poll.Report.Standing {
		page.Standing = append(page.Standing, prefix+standing)
	}
	page.Checks = max(page.Checks, poll.Report.Ran)
	switch {
	case poll.Facts != nil && (page.LookedAt.IsZero() || poll.Facts.Now.Before(page.LookedAt)):
		page.LookedAt = poll.Facts.Now
	case poll.Facts == nil && showBrokerName:
		page.Blind = append(page.Blind, prefix+"the doctor has no answer from this broker yet")
	}
	if poll.Err != nil {
		page.Error = strings.TrimSpace(page.Error + "\n" + prefix + poll.Err.Error())
	}
}
