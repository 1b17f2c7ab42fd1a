package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

const (
	chartColumns     = 60
	minChartColumns  = 12
	chartTicks       = 4
	maxReleaseLabels = 6
)

// percent is a length in a chart. The content security policy allows no styles, and a stretched drawing would distort its labels.
type percent float64

func (p percent) String() string { return fmt.Sprintf("%.4g%%", float64(p)) }

// historyChart shows one of its plots above an axis of time.
type historyChart struct {
	from    time.Time
	step    time.Duration
	columns int

	Plots                   []chartPlot
	Plot                    chartPlot
	Ticks, Releases, Pauses []chartMark
}

type chartPlot struct {
	Name, Title string  // for the address, and for people
	Top, Middle string  // the labels of its axis
	Limit       percent // from the top; 0 if it is not drawn
	Columns     []chartColumn
}

// chartColumn has a bar from Y down, whose part from FailedY down is red.
type chartColumn struct {
	chartMark
	Y, FailedY percent
}

// Height is that of the bar.
func (c chartColumn) Height() percent { return 100 - c.Y }

// FailedHeight is that of its red part.
func (c chartColumn) FailedHeight() percent { return 100 - c.FailedY }

type chartMark struct {
	At       time.Time
	Text     string
	X, Width percent
}

// IsLate is true if a label has more room on the left of the mark.
func (m chartMark) IsLate() bool { return m.X > 50 }

type timeSpan struct{ from, to time.Time }

// newHistoryChart returns nil if nothing is known.
func newHistoryChart(d *queuestate.Detail, pauses []timeSpan, now time.Time, length time.Duration) *historyChart {
	c := &historyChart{step: length / chartColumns}
	c.columns = min(max(int(knownFor(d, now)/c.step)+2, minChartColumns), chartColumns)
	c.from = now.Truncate(c.step).Add(c.step * time.Duration(1-c.columns))
	points := c.sumByColumn(d.History)
	if len(points) > 0 {
		c.plotAttempts(&d.Status, points)
	}
	if c.step == time.Minute {
		c.plotWaits(&d.Status)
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
	for _, p := range d.History {
		if p.Release != "" && !p.At.Before(c.from) {
			c.Releases = append(c.Releases, chartMark{At: p.At, Text: p.Release, X: c.position(p.At)})
		}
	}
	for _, p := range pauses {
		if p.to.After(c.from) {
			c.Pauses = append(c.Pauses, chartMark{At: p.from, X: c.position(p.from), Width: max(c.position(p.to)-c.position(p.from), 0.3)})
		}
	}
	return c
}

// knownFor is the age of the queue's history. A young one gets wider columns, and no empty hour before them.
func knownFor(d *queuestate.Detail, now time.Time) (age time.Duration) {
	if len(d.History) > 0 {
		age = now.Sub(d.History[0].At)
	}
	if i := slices.IndexFunc(d.RecentWaits, func(wait int64) bool { return wait >= 0 }); i >= 0 {
		age = max(age, time.Duration(len(d.RecentWaits)-i)*time.Minute)
	}
	return age
}

// choose takes the plot that the person has asked for, or else the one that shows the queue's trouble.
func (c *historyChart) choose(name string, waits bool) {
	if c == nil {
		return
	}
	if name == "" && waits {
		name = "wait"
	}
	c.Plot = c.Plots[max(slices.IndexFunc(c.Plots, func(p chartPlot) bool { return p.Name == name }), 0)]
}

// ColumnWidth is the part of the chart that one step takes.
func (c *historyChart) ColumnWidth() percent { return 100 / percent(c.columns) }

// BarWidth leaves a gap to the next bar.
func (c *historyChart) BarWidth() percent { return 0.84 * c.ColumnWidth() }

// LabelledReleases returns the newest. The others have only their lines.
func (c *historyChart) LabelledReleases() []chartMark {
	return c.Releases[max(len(c.Releases)-maxReleaseLabels, 0):]
}

func (c *historyChart) position(at time.Time) percent {
	return max(100*percent(at.Sub(c.from))/percent(c.step*time.Duration(c.columns)), 0)
}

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

func (c *historyChart) column(at time.Time, text string, value, failed, top int64) chartColumn {
	return chartColumn{chartMark: chartMark{At: at, Text: text, X: c.position(at)}, Y: barTop(value, top), FailedY: barTop(failed, top)}
}

func (c *historyChart) plotWaits(s *queuestate.Status) {
	if len(s.RecentWaits) == 0 || slices.Max(s.RecentWaits) < 0 {
		return
	}
	peak := max(slices.Max(s.RecentWaits), s.MaxWaitSeconds+1)
	unit, name := waitUnit(peak)
	units := axisTop((peak + unit - 1) / unit)
	top := units * unit
	plot := chartPlot{Name: "wait", Title: "Longest wait", Top: fmt.Sprint(units, name), Middle: fmt.Sprint(units/2, name), Limit: barTop(s.MaxWaitSeconds, top)}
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
	if peak == 0 { // its broker may not tell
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
	if peak == 0 && s.DonePerMinute < 0 {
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

// axisTop rounds up to a number whose half is round, too.
func axisTop(peak int64) int64 {
	step := int64(2)
	for (peak-1)/5 >= step {
		step *= 10
	}
	return (max(peak-1, 0)/step + 1) * step
}

func barTop(n, top int64) percent {
	if n <= 0 {
		return 100
	}
	return 100 - max(100*percent(n)/percent(top), 2)
}
