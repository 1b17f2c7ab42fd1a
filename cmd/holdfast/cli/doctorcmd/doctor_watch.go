package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// watch implements --watch. It prints the first report in full, and then only the changes. A source that is down is
// reported, and does not end the watch. When ctx ends, the last poll decides the exit code.
func (d *doctorRun) watch(ctx context.Context, every time.Duration) error {
	ticks := time.NewTicker(every)
	defer ticks.Stop()
	w := doctorWatcher{doctorRun: d}
	for {
		if err := w.poll(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return w.finalError()
		case <-ticks.C:
		}
	}
}

// doctorWatcher holds the state of --watch between polls.
type doctorWatcher struct {
	*doctorRun
	findings          map[subjectKey]doctor.Finding // nil before the first successful poll
	last              doctor.Report                 // of the last successful poll
	reportedUnchecked string                        // what could not be checked, as last reported
	err               error                         // why the last poll failed
}

// subjectKey identifies a finding across polls.
type subjectKey struct{ id, subject string }

// poll runs the checks once, and prints what has changed. It returns an error only if the watch must end.
func (w *doctorWatcher) poll(ctx context.Context) error {
	rep, err := w.runChecks(ctx)
	switch {
	case ctx.Err() != nil: // an interrupted poll does not count; watch ends with the result of the one before
		return nil
	case cmdutil.CommandExitCode(err) == cmdutil.ExitUsage: // a mistake that no later poll would cure
		return err
	case err != nil:
		w.reportUnchecked(err.Error())
		w.err = err
		return nil
	}
	w.err = nil
	w.last = rep
	if w.findings == nil {
		w.findings = bySubject(rep.Findings)
		w.reportedUnchecked = strings.Join(rep.Blind, "\n")
		return w.printReport(rep)
	}
	w.reportUnchecked(strings.Join(rep.Blind, "\n"))
	return w.reportChanges(rep)
}

// reportChanges prints the findings that are new or have another severity, and those that are gone. A finding is gone
// only if its check has run.
func (w *doctorWatcher) reportChanges(rep doctor.Report) error {
	var errs []error
	current := bySubject(rep.Findings)
	for _, f := range rep.Findings {
		if before, known := w.findings[subjectKey{f.ID, f.Subject}]; !known || before.Severity != f.Severity {
			errs = append(errs, w.reportFinding("new", f))
		}
	}
	for key, f := range w.findings {
		if _, persists := current[key]; persists {
			continue
		}
		if checkDidRun(rep, f.ID) {
			errs = append(errs, w.reportFinding("gone", f))
		} else {
			current[key] = f // it may still be there, so keep it for the next poll
		}
	}
	w.findings = current
	return errors.Join(errs...)
}

func bySubject(findings []doctor.Finding) map[subjectKey]doctor.Finding {
	all := map[subjectKey]doctor.Finding{}
	for _, f := range findings {
		all[subjectKey{f.ID, f.Subject}] = f
	}
	return all
}

func checkDidRun(rep doctor.Report, id string) bool {
	for _, c := range rep.Checks {
		if c.ID == id {
			// c.Needs is the kind of source that c examines. c may have run on one such broker while another was down.
			return rep.DidRun(c) && !slices.Contains(rep.Missed, c.Needs)
		}
	}
	return false
}

// reportFinding prints a finding whose change is "new" or "gone".
func (w *doctorWatcher) reportFinding(change string, f doctor.Finding) error {
	if w.JSON() {
		return w.EmitJSON(findingLine{change, f})
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s\n", render.Timestamp(w.Now()), change)
	if change == "new" {
		w.writeFinding(&b, f)
	} else {
		fmt.Fprintf(&b, "%s  %s\n", f.ID, render.Printable(f.Subject))
	}
	_, err := fmt.Fprintln(w.Stdout, b.String())
	return err
}

// reportUnchecked warns once when sources cannot be checked, and says once when they are back.
func (w *doctorWatcher) reportUnchecked(text string) {
	if text == w.reportedUnchecked {
		return
	}
	w.reportedUnchecked = text
	if text == "" {
		w.Notef("%s everything can be looked at again", render.Timestamp(w.Now()))
		return
	}
	for line := range strings.Lines(text) {
		w.Warnf("%s not looked at: %s", render.Timestamp(w.Now()), render.Printable(strings.TrimSpace(line)))
	}
}

// finalError returns the result of the last poll, which sets the exit code.
func (w *doctorWatcher) finalError() error {
	if w.err != nil {
		return w.err
	}
	return w.exitError(w.last)
}
