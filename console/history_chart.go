package console

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// The chart is drawn in these units, and stretched to the page.
const (
	chartColumns = 60
	chartHeight  = 100
)

// historyChart has bars for done and failed attempts, and the backlog below them.
type historyChart struct {
	From, To          time.Time
	Step              time.Duration
	Peak, BacklogPeak int64
	Columns           []chartColumn
}

type chartColumn struct {
	queuestate.Point
	X                                       int
	DoneHeight, FailedHeight, BacklogHeight int64
}

// newHistoryChart returns nil if nothing has happened.
func newHistoryChart(points []queuestate.Point, now time.Time, length time.Duration) *historyChart {
	c := &historyChart{Step: length / chartColumns}
	c.To = now.Truncate(c.Step)
	c.From = c.To.Add(c.Step - length)
	for _, p := range points {
		x := int(p.At.Sub(c.From) / c.Step)
		if p.At.Before(c.From) || x >= chartColumns {
			continue
		}
		if n := len(c.Columns); n == 0 || c.Columns[n-1].X != x {
			c.Columns = append(c.Columns, chartColumn{Point: queuestate.Point{At: p.At}, X: x})
		}
		column := &c.Columns[len(c.Columns)-1]
		column.Done += p.Done
		column.Failed += p.Failed
		column.Backlog = max(column.Backlog, p.Backlog)
		column.Release = cmp.Or(p.Release, column.Release)
		c.Peak = max(c.Peak, column.Done+column.Failed)
		c.BacklogPeak = max(c.BacklogPeak, column.Backlog)
	}
	if len(c.Columns) == 0 {
		return nil
	}
	for i := range c.Columns {
		column := &c.Columns[i]
		column.DoneHeight = barHeight(column.Done, c.Peak)
		column.FailedHeight = barHeight(column.Failed, c.Peak)
		column.BacklogHeight = barHeight(column.Backlog, c.BacklogPeak)
	}
	return c
}

func barHeight(n, peak int64) int64 {
	if n == 0 {
		return 0
	}
	return max(n*chartHeight/peak, 2)
}
