package console

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// This section draws when the messages of a group have failed.

// sparklineStep is how many minutes one bar of a sparkline covers. A sparkline is the small chart in a group's row.
const sparklineStep = 5

// sparkline draws a group's failures of the last two hours. A bar's height goes by the cube root of its count, so that
// 5 can be seen beside 500.
func sparkline(g advisedGroup, peak int64) template.HTML {
	var path strings.Builder
	all := sparklineBuckets(&g.Group)
	for i, n := range all {
		// The drawing is 18 high, and has a bar every 5 units. An empty bar is 1 high, and the others are 3 to 17.
		height := 1.0
		if n > 0 {
			height = max(3, math.Round(17*math.Cbrt(float64(n)/float64(peak))))
		}
		fmt.Fprintf(&path, "M%d 18v-%.0f", 2+5*i, height)
	}
	return template.HTML(fmt.Sprintf(`<svg class="spark" viewBox="0 0 119 18" role="img" aria-label="%d in the last 2 hours, %d in the last %d minutes"><path d="%s"/></svg>`,
		sumCounts(all), all[len(all)-1], sparklineStep, path.String()))
}

// sparklinePeak returns the highest bar of all groups in a list, so that their sparklines share one scale.
func sparklinePeak(list []advisedGroup) (most int64) {
	for i := range list {
		most = max(most, slices.Max(sparklineBuckets(&list[i].Group)))
	}
	return most
}

// sparklineBuckets returns the group's failures for each bar, the oldest first.
func sparklineBuckets(g *failures.Group) (all []int64) {
	for minutes := range slices.Chunk(g.Minutes[:], sparklineStep) {
		all = append(all, sumCounts(minutes))
	}
	return all
}

func sumCounts(counts []int64) (sum int64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

// barChart is the chart on a group's page: its failures by the minute or by the hour.
type barChart struct {
	Unit      string // "minute" or "hour"
	Peak, Now int64  // the highest count, and that of the current minute or hour
	Bars      []chartBar
	Width     float64 // of a bar, in percent of the chart
	From, To  time.Time
}

type chartBar struct {
	X         float64 // in percent of the chart
	Y, Height int64   // in pixels
	N         int64   // failures
	At        time.Time
}

// newBarChart shows 30 minutes, two hours or a day: the shortest that includes the group's beginning, or else the day.
// It returns nil if the group had no failure in that time.
func newBarChart(g failures.Group) *barChart {
	c := barChart{Unit: "minute"}
	counts := g.Minutes[:] // the last two hours
	step := time.Minute
	switch age := time.Since(g.FirstAt); {
	case age < 25*time.Minute: // the chart then begins at least five minutes before the group does
		counts = counts[len(counts)-30:]
	case age > 2*time.Hour:
		c.Unit = "hour"
		counts = g.Hours[:]
		step = time.Hour
	}
	c.Peak = slices.Max(counts)
	c.Now = counts[len(counts)-1]
	if c.Peak == 0 {
		return nil
	}
	const height, minBarHeight = 80, 2
	const barShare = 86 // percent of its column; the rest is the gap
	c.To = time.Now().Truncate(step)
	c.Width = barShare / float64(len(counts))
	c.From = c.To.Add(-time.Duration(len(counts)-1) * step)
	for i, n := range counts {
		if n <= 0 {
			continue
		}
		barHeight := max(minBarHeight, n*height/c.Peak)
		c.Bars = append(c.Bars, chartBar{
			X: 100 * float64(i) / float64(len(counts)), Y: height - barHeight, Height: barHeight,
			N: n, At: c.From.Add(time.Duration(i) * step),
		})
	}
	return &c
}
