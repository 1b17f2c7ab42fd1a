package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// This file lays out the chart on a queue's page, which a template draws as SVG. The chart has a column for each step
// of time, and up to three plots to choose from: attempts, waits and backlog. Start with [newHistoryChart].

const (
	chartColumns     = 60
	minChartColumns  = 12
	chartTicks       = 4
	maxReleaseLabels = 6
)

// percent is a position or a length in a chart, measured from its left or its top. With percentages the SVG fits any
// width: the content security policy allows no inline styles, and a stretched drawing would distort its labels.
type percent float64

func (p percent) String() string { return fmt.Sprintf("%.4g%%", float64(p)) }

// historyChart shows one of its plots above an axis of time.
type historyChart struct {
	from    time.Time     // the beginning of the first column
	step    time.Duration // the time that one column covers
	columns int

	Plots                   []chartPlot
	Plot                    chartPlot   // the one of Plots that is shown
	Ticks, Releases, Pauses []chartMark // the axis's labels; new versions of the service; times when the queue was paused
}

type chartPlot struct {
	Name, Title string  // for the URL, and for people
	Top, Middle string  // the labels of its axis
	Limit       percent // the line for the longest wait that the queue allows, from the top; 0 if it is not drawn
	Columns     []chartColumn
}

// chartColumn has a bar from Y down to the bottom. Its part from FailedY down is red.
type chartColumn struct {
	chartMark
	Y, FailedY percent
}

// Height is that of the bar.
func (c chartColumn) Height() percent { return 100 - c.Y }

// FailedHeight is that of its red part.
func (c chartColumn) FailedHeight() percent { return 100 - c.FailedY }

// chartMark is something on the axis of time. Only a pause has a Width.
type chartMark struct {
	At       time.Time
	Text     string
	X, Width percent
}

// IsInRightHalf is true in the right half of the chart, where a label has more room on the left of its mark.
func (m chartMark) IsInRightHalf() bool { return m.X > 50 }

type timeSpan struct{ from, to time.Time }

// newHistoryChart returns the chart for at most length before now, or nil if there is nothing to plot.
func newHistoryChart(detail *queuestate.Detail, pauses []timeSpan, now time.Time, length time.Duration) *historyChart {
	c := &historyChart{step: length / chartColumns}
	// A short history gets fewer and wider columns, instead of empty ones. Add 2 for a partial column at each end.
	neededColumns := int(historyAge(detail, now)/c.step) + 2
	c.columns = min(max(neededColumns, minChartColumns), chartColumns)
	lastColumn := now.Truncate(c.step)
	c.from = lastColumn.Add(-c.step * time.Duration(c.columns-1))
	points := c.sumByColumn(detail.History)
	if len(points) > 0 {
		c.plotAttempts(&detail.Status, points)
	}
	if c.step == time.Minute { // waits are only kept for the last hour, by the minute
		c.plotWaits(&detail.Status)
	}
	if len(points) > 0 {
		c.plotBacklog(points)
	}
	if len(c.Plots) == 0 {
		return nil
	}
	for i := range chartTicks {
		at := c.from.Add(c.step * time.Duration(i*c.columns/chartTicks))
		c.Ticks = append(c.Ticks, chartMark{At: at, X: c.position(at)})
	}
	for _, p := range detail.History {
		if p.Release != "" && !p.At.Before(c.from) {
			c.Releases = append(c.Releases, chartMark{At: p.At, Text: p.Release, X: c.position(p.At)})
		}
	}
	for _, p := range pauses {
		if p.to.After(c.from) {
			const minWidth = 0.3
			width := max(c.position(p.to)-c.position(p.from), minWidth)
			c.Pauses = append(c.Pauses, chartMark{At: p.from, X: c.position(p.from), Width: width})
		}
	}
	return c
}

// historyAge returns how far back the queue's history or its waits go. A negative wait is unknown.
func historyAge(detail *queuestate.Detail, now time.Time) (age time.Duration) {
	if len(detail.History) > 0 {
		age = now.Sub(detail.History[0].At)
	}
	if i := slices.IndexFunc(detail.RecentWaits, func(wait int64) bool { return wait >= 0 }); i >= 0 {
		age = max(age, time.Duration(len(detail.RecentWaits)-i)*time.Minute)
	}
	return age
}

// choose sets Plot to the one with this name, or else to the first. Without a name it prefers the waits, if those are
// the queue's problem. c may be nil.
func (c *historyChart) choose(name string, waitIsProblem bool) {
	if c == nil {
		return
	}
	if name == "" && waitIsProblem {
		name = "wait"
	}
	i := slices.IndexFunc(c.Plots, func(p chartPlot) bool { return p.Name == name })
	c.Plot = c.Plots[max(i, 0)]
}

// ColumnWidth is the part of the chart that one step takes.
func (c *historyChart) ColumnWidth() percent { return 100 / percent(c.columns) }

// BarWidth leaves a gap to the next bar.
func (c *historyChart) BarWidth() percent { return 0.84 * c.ColumnWidth() }

// LabelledReleases returns the newest releases, which get a label. Older ones get only a line.
func (c *historyChart) LabelledReleases() []chartMark {
	return c.Releases[max(len(c.Releases)-maxReleaseLabels, 0):]
}

func (c *historyChart) position(at time.Time) percent {
	return max(100*percent(at.Sub(c.from))/percent(c.step*time.Duration(c.columns)), 0)
}

// sumByColumn joins the minutes of each column into one point, with the sum of their attempts and their highest
// backlog.
func (c *historyChart) sumByColumn(minutes []queuestate.Point) (sums []queuestate.Point) {
	for _, p := range minutes {
		at := p.At.Truncate(c.step)
		if at.Before(c.from) || c.position(at) >= 100 {
			continue
		}
		if len(sums) == 0 || !sums[len(sums)-1].At.Equal(at) {
			sums = append(sums, queuestate.Point{At: at})
		}
		sum := &sums[len(sums)-1]
		sum.Done += p.Done
		sum.Failed += p.Failed
		sum.Backlog = max(sum.Backlog, p.Backlog)
	}
	return sums
}

// column returns a bar of the height value, of which failed is red, on an axis that ends at top.
func (c *historyChart) column(at time.Time, text string, value, failed, top int64) chartColumn {
	return chartColumn{chartMark: chartMark{At: at, Text: text, X: c.position(at)}, Y: barTop(value, top), FailedY: barTop(failed, top)}
}

func (c *historyChart) plotWaits(s *queuestate.Status) {
	if len(s.RecentWaits) == 0 || slices.Max(s.RecentWaits) < 0 { // a negative wait is unknown, so none is known
		return
	}
	peak := max(slices.Max(s.RecentWaits), s.MaxWaitSeconds+1) // so that the line of the max wait lies below the top
	secondsPerUnit, unitName := waitUnit(peak)
	peakInUnits := (peak + secondsPerUnit - 1) / secondsPerUnit // rounded up
	topInUnits := axisTop(peakInUnits)
	top := topInUnits * secondsPerUnit
	plot := chartPlot{
		Name: "wait", Title: "Longest wait", Top: fmt.Sprint(topInUnits, unitName), Middle: fmt.Sprint(topInUnits/2, unitName),
		Limit: barTop(s.MaxWaitSeconds, top),
	}
	waits := s.RecentWaits[max(len(s.RecentWaits)-c.columns, 0):]
	for i, wait := range waits {
		at := c.from.Add(time.Duration(c.columns-len(waits)+i) * c.step)
		plot.Columns = append(plot.Columns, c.column(at, formatWait(wait), wait, 0, top))
	}
	c.Plots = append(c.Plots, plot)
}

func waitUnit(peak int64) (seconds int64, name string) {
	if peak > 2*3600 {
		return 3600, " h"
	}
	return 60, " min"
}

func (c *historyChart) plotBacklog(points []queuestate.Point) {
	peak := slices.MaxFunc(points, func(a, b queuestate.Point) int { return cmp.Compare(a.Backlog, b.Backlog) }).Backlog
	if peak == 0 { // the broker may report no backlog at all
		return
	}
	top := axisTop(peak)
	plot := countPlot("backlog", "Backlog", top)
	for _, p := range points {
		plot.Columns = append(plot.Columns, c.column(p.At, textfmt.Number(p.Backlog)+" waiting", p.Backlog, 0, top))
	}
	c.Plots = append(c.Plots, plot)
}

func (c *historyChart) plotAttempts(s *queuestate.Status, points []queuestate.Point) {
	var peak int64
	for _, p := range points {
		peak = max(peak, p.Done+p.Failed)
	}
	if peak == 0 && s.DonePerMinute < 0 { // the attempts are unknown, and not zero
		return
	}
	top := axisTop(peak)
	plot := countPlot("attempts", "Attempts", top)
	for _, p := range points {
		text := fmt.Sprintf("%s %s, %s failed", textfmt.Number(p.Done), s.DoneLabel(), textfmt.Number(p.Failed))
		plot.Columns = append(plot.Columns, c.column(p.At, text, p.Done+p.Failed, p.Failed, top))
	}
	c.Plots = append(c.Plots, plot)
}

func countPlot(name, title string, top int64) chartPlot {
	label := func(n int64) string {
		if n >= 1e6 {
			return fmt.Sprint(n/1e6, " M")
		}
		return textfmt.Number(n)
	}
	return chartPlot{Name: name, Title: title, Top: label(top), Middle: label(top / 2)}
}

// axisTop rounds peak up to 2, 4, 6, 8 or 10 times a power of ten. The label in the middle of the axis is then round
// too.
func axisTop(peak int64) int64 {
	step := int64(2)
	for (peak-1)/5 >= step { // five steps do not reach the peak
		step *= 10
	}
	return (max(peak-1, 0)/step + 1) * step // rounded up to whole steps, and at least one
}

// barTop returns where a bar of the height n begins, from the top of the chart. A bar that is not empty is at least 2%
// high, so that it can be seen.
func barTop(n, top int64) percent {
	if n <= 0 {
		return 100
	}
	return 100 - max(100*percent(n)/percent(top), 2)
}

// loadPauses returns the times at which the queue was paused, for the chart. The queue's Control has the beginning of a
// pause only while that lasts, so earlier pauses come from the audit log.
func loadPauses(rc *requestContext, s *queuestate.Status, shown timeSpan) (all []timeSpan, err error) {
	if s.Control.Paused() {
		all = append(all, timeSpan{s.Control.PausedAt, shown.to})
	}
	if !s.Control.ResumedAt.After(shown.from) { // no pause has ended within the chart
		return all, nil
	}
	weekBefore := shown.from.AddDate(0, 0, -7) // a pause may have begun before the chart does
	events, err := rc.scopedStore.Audit(rc.ctx, failures.AuditFilter{Since: weekBefore}, failures.Paging{Size: maxPageSize})
	var began time.Time
	for _, e := range slices.Backward(events.Items) { // oldest first
		if e.Queue != s.Queue || e.Broker != s.Broker {
			continue
		}
		switch {
		case e.Action == "queue paused" && began.IsZero():
			began = e.At
		case e.Action == "queue resumed" && !began.IsZero():
			all = append(all, timeSpan{began, e.At})
			began = time.Time{}
		}
	}
	return all, err
}
