package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

// watch examines until ctx ends, and then ends as the last examination would
// have. A source that is away for a while is told, and is no end.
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

// doctorWatcher is what the looks so far have shown.
type doctorWatcher struct {
	*doctorRun
	findings  map[subjectKey]doctor.Finding // nil before the first look that succeeded
	last      doctor.Report
	unchecked string // what could not be looked at, as it was told last
	err       error  // why the last look failed
}

// subjectKey is what a finding is known by from one look to the next.
type subjectKey struct{ id, subject string }

func (w *doctorWatcher) poll(ctx context.Context) error {
	rep, facts, err := w.runChecks(ctx)
	switch {
	case ctx.Err() != nil:
		return nil
	case cmdutil.CommandExitCode(err) == cmdutil.ExitUsage:
		return err
	case err != nil:
		w.reportUnchecked(err.Error())
		w.err = err
		return nil
	}
	w.err, w.last = nil, rep
	// The look before is the earlier of two looks.
	w.gather.Before = facts.RabbitMQ
	if w.findings == nil {
		w.findings, w.unchecked = bySubject(rep.Findings), strings.Join(rep.Blind, "\n")
		return w.printReport(rep)
	}
	w.reportUnchecked(strings.Join(rep.Blind, "\n"))
	return w.reportChanges(rep)
}

// reportChanges says what is new, and what is gone of all that could be looked at.
func (w *doctorWatcher) reportChanges(rep doctor.Report) error {
	var errs []error
	now := bySubject(rep.Findings)
	for _, f := range rep.Findings {
		if before, known := w.findings[subjectKey{f.ID, f.Subject}]; !known || before.Severity != f.Severity {
			errs = append(errs, w.reportFinding("new", f))
		}
	}
	for key, f := range w.findings {
		switch _, still := now[key]; {
		case still:
		case checkDidRun(rep, f.ID):
			errs = append(errs, w.reportFinding("gone", f))
		default:
			now[key] = f // nobody knows
		}
	}
	w.findings = now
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
			return rep.DidRun(c)
		}
	}
	return false
}

func (w *doctorWatcher) reportFinding(what string, f doctor.Finding) error {
	if w.JSON() {
		return w.EmitJSON(findingLine{what, f})
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s\n", render.Timestamp(w.Now()), what)
	if what == "new" {
		w.writeFinding(&b, f)
	} else {
		fmt.Fprintf(&b, "%s  %s\n", f.ID, render.Printable(f.Subject))
	}
	_, err := fmt.Fprintln(w.Stdout, b.String())
	return err
}

// reportUnchecked says once what could not be looked at, and once that it can be
// again.
func (w *doctorWatcher) reportUnchecked(text string) {
	if text == w.unchecked {
		return
	}
	w.unchecked = text
	if text == "" {
		w.Notef("%s everything can be looked at again", render.Timestamp(w.Now()))
		return
	}
	for line := range strings.Lines(text) {
		w.Warnf("%s not looked at: %s", render.Timestamp(w.Now()), render.Printable(strings.TrimSpace(line)))
	}
}

func (w *doctorWatcher) finalError() error {
	if w.err != nil {
		return w.err
	}
	return w.exitError(w.last)
}
