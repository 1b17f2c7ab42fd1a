package cmdutil

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/triage"
)

// Progress is a status line on stderr. It is redrawn in place on a terminal, and prints nothing elsewhere. A progress
// bar library would add more dependencies than it saves lines.
type Progress struct {
	r         *Runtime
	verb      string
	total     int
	startedAt time.Time

	mu      sync.Mutex
	drawnAt time.Time
	shown   bool // the line is on the screen
}

const (
	redrawInterval = 100 * time.Millisecond
	eraseLine      = "\r\x1b[K" // returns the cursor to the start of the line, and clears that
)

// NewProgress returns a status line such as "replayed 3 of 10". A caller that passes its own text to [Progress.Draw]
// needs no verb and no total.
func (r *Runtime) NewProgress(verb string, total int) *Progress {
	return &Progress{r: r, verb: verb, total: total, startedAt: r.Now()}
}

// Update shows how many messages have been replayed or otherwise moved. The broker's driver calls it from its own
// goroutines.
func (p *Progress) Update(o triage.Outcome) {
	p.Draw(func(now time.Time) string { return p.Text(o.Moved, now) })
}

// Draw replaces the line with the result of text. It does nothing within redrawInterval of the last time that it drew.
func (p *Progress) Draw(text func(now time.Time) string) {
	if !p.r.StderrTerminal {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.r.Now()
	if now.Sub(p.drawnAt) < redrawInterval {
		return
	}
	p.drawnAt = now
	p.shown = true
	fmt.Fprintf(p.r.Stderr, eraseLine+"%s", render.Truncate(text(now), p.r.Width))
}

// Text formats the count, the rate and the time left.
func (p *Progress) Text(done int, now time.Time) string {
	if done > p.total { // the total was an estimate
		return fmt.Sprintf("%s %d", p.verb, done)
	}
	text := fmt.Sprintf("%s %d of %d", p.verb, done, p.total)
	if p.total > 0 {
		text += fmt.Sprintf(" (%d%%)", done*100/p.total)
	}
	took := now.Sub(p.startedAt)
	if done == 0 || took <= 0 {
		return text
	}
	rate := float64(done) / took.Seconds()
	secondsLeft := float64(p.total-done) / rate
	left := time.Duration(secondsLeft * float64(time.Second))
	return text + fmt.Sprintf(", %s a second, %v left", formatRate(rate), left.Round(time.Second))
}

func formatRate(f float64) string {
	if f < 10 {
		return fmt.Sprintf("%.1f", f)
	}
	return fmt.Sprintf("%.0f", f)
}

// Clear erases the line before other output.
func (p *Progress) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shown {
		fmt.Fprint(p.r.Stderr, eraseLine)
		p.shown = false
	}
}
