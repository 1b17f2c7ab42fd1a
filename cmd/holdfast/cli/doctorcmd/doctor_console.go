package doctorcmd

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// holdfast serve runs the doctor's checks on its brokers at intervals. A user who has a login to serve's web console,
// but no broker's URL, gets the findings from there.

const sourceConsole doctor.Source = "console"

// useConsole makes the run ask the console at url. Three flags do not work then: --watch and --junit need to know which
// checks have run, and --queue needs the service's login to the broker.
func (d *doctorRun) useConsole(url string, f *doctorFlags) (err error) {
	if f.watch || f.junitFile != "" || len(f.sources.queues) > 0 {
		return cmdutil.Usagef("--watch, --junit and --queue do not work through a console: give --broker")
	}
	if d.console, err = consoleapi.Open(url, d.Getenv); err != nil {
		return err
	}
	d.Notef("asking the console at %s; to look at a broker yourself, give --broker", d.console.URL)
	return nil
}

// askConsole returns the findings of serve's last poll.
func (d *doctorRun) askConsole(ctx context.Context) (rep doctor.Report, err error) {
	var page struct {
		LookedAt time.Time        `json:"looked_at"`
		Error    string           `json:"error"`
		Findings []doctor.Finding `json:"findings"`
		Missed   bool             `json:"missed"`
		Blind    []string         `json:"blind"`    // what could not be inspected
		Standing []string         `json:"standing"` // Kafka partitions that make no progress, but may be healthy
		Checks   int              `json:"checks"`   // how many have run
	}
	ctx, cancel := context.WithTimeout(ctx, d.sourceConfig.Timeout)
	defer cancel()
	if err := d.console.Get(ctx, "doctor", nil, &page); err != nil {
		return rep, err
	}
	// serve does not know of --only and --skip, so it may have run more checks than the user has selected.
	rep = doctor.Report{Checks: d.checks, Blind: page.Blind, Standing: page.Standing, Ran: min(page.Checks, len(d.checks))}
	if page.Missed {
		rep.Missed = []doctor.Source{sourceConsole}
	}
	// Apply --only and --skip. A newer serve may have checks that this program does not know, and their findings stay.
	rep.Findings = slices.DeleteFunc(page.Findings, func(f doctor.Finding) bool {
		isItsCheck := func(c doctor.Check) bool { return c.ID == f.ID }
		isKnown := slices.ContainsFunc(doctor.Checks(), isItsCheck)
		return isKnown && !slices.ContainsFunc(d.checks, isItsCheck)
	})
	if page.LookedAt.IsZero() {
		rep.Blind = append(rep.Blind, "serve has not examined its brokers yet")
		rep.Missed = []doctor.Source{sourceConsole}
	} else {
		rep.Sources = []doctor.Source{sourceConsole}
	}
	if page.Error != "" {
		rep.Blind = append(rep.Blind, "serve's last poll has failed: "+page.Error)
		rep.Missed = []doctor.Source{sourceConsole}
	}
	return rep, nil
}
