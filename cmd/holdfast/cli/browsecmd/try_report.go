package browsecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consumecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/triage"
)

// triedLine is the service's answer to one message, and a line of --output json.
type triedLine struct {
	Type     string `json:"type"`     // always "tried"
	Position int    `json:"position"` // in its queue or file, or its number in the failure store
	ID       string `json:"id,omitempty"`
	Verdict  string `json:"verdict"`
	Error    string `json:"error,omitempty"`
}

// tryReport is the result of holdfast try, and the last line of --output json.
type tryReport struct {
	Type      string `json:"type"` // always "result"
	Selected  int    `json:"selected"`
	Succeeded int    `json:"succeeded"`
	Discarded int    `json:"discarded"`
	Failed    int    `json:"failed"`
	NotTried  int    `json:"not_tried"`
	More      bool   `json:"more"` // further messages match, beyond --limit

	lines   []triedLine
	stopErr error // why the calls have ended early; nil if they have not
}

// tryEach calls the service once for each message, as it would get it after a replay. It stops at an interrupt, or if
// the service does not answer.
func tryEach(ctx context.Context, r *cmdutil.Runtime, service consumecmd.Service, messages []*broker.Stored) *tryReport {
	report := &tryReport{Type: "result", Selected: len(messages)}
	progress := r.NewProgress("tried", len(messages))
	defer progress.Clear()
	for i, m := range messages {
		progress.Draw(func(now time.Time) string { return progress.Text(i, now) })
		answer, err := sidecar.CallOnce(ctx, service.Handle, triage.AsReplayed(m), service.Timeout)
		if err != nil {
			report.NotTried = len(messages) - i
			report.stopErr = cmp.Or(ctx.Err(), cmdutil.WithExitCode("the service does not answer: "+err.Error(), cmdutil.ExitUnreachable))
			break
		}
		switch {
		case answer.Done():
			report.Succeeded++
		case answer.Discarded():
			report.Discarded++
		default:
			report.Failed++
		}
		report.lines = append(report.lines, triedLine{
			Type: "tried", Position: m.Position + 1, ID: triage.Name(m), Verdict: answer.Verdict, Error: r.Hiding().Text(m, answer.Error),
		})
	}
	return report
}

// print writes the report. It returns an error if a message has failed again, or if the calls have ended early.
func (t *tryReport) print(r *cmdutil.Runtime) (err error) {
	switch {
	case r.JSON():
		for _, line := range t.lines {
			err = cmp.Or(err, r.EmitJSON(line))
		}
		err = cmp.Or(err, r.EmitJSON(t))
	case r.CSV():
		err = r.WriteCSV(0, t.writeCSV)
	default:
		t.printText(r)
	}
	if t.More {
		r.Notef("more messages match than these %d: --limit 0 tries all", t.Selected)
	}
	if t.Failed > 0 {
		err = cmp.Or(err, cmdutil.Incomplete(""))
	}
	return errors.Join(t.stopErr, err)
}

func (t *tryReport) writeCSV(w *csvlist.Writer) error {
	w.Header("position", "id", "verdict", "error")
	for _, line := range t.lines {
		if err := w.Row(line.Position, line.ID, line.Verdict, line.Error); err != nil {
			return err
		}
	}
	if t.NotTried > 0 {
		w.AddGap(textfmt.Count(t.NotTried, "message") + " not tried")
	}
	if t.More {
		return csvlist.ErrLimit // The file's last row then says that it was cut off.
	}
	return nil
}

func (t *tryReport) printText(r *cmdutil.Runtime) {
	const indent = "          "
	fmt.Fprintln(r.Stdout, r.Heading(fmt.Sprintf("%d of %d now succeed", t.Succeeded, t.Selected)+
		render.UnlessZero("; discarded by the service: ", t.Discarded)+render.UnlessZero("; not tried: ", t.NotTried)))
	groups := t.errorGroups()
	for _, lines := range groups[:min(len(groups), render.MaxGroups)] {
		first := lines[0]
		fmt.Fprintf(r.Stdout, "\n%8d  %s\n", len(lines), render.Printable(fingerprint.Line(first.Error)))
		fmt.Fprintf(r.Stdout, "%sverdict %s, such as #%d %s\n", indent, first.Verdict, first.Position, render.Printable(first.ID))
		if strings.Contains(first.Error, "\n") {
			fmt.Fprint(r.Stdout, render.PrintableBody([]byte(fingerprint.Excerpt(first.Error, shortTraceLines)), indent))
		}
	}
	if more := len(groups) - render.MaxGroups; more > 0 {
		fmt.Fprintf(r.Stdout, "\n… and %s (--output json lists all)\n", textfmt.Count(more, "more error"))
	}
	r.Notef("")
	r.Notef("the messages are still where they were: replay them once the fix is deployed")
}

// errorGroups sorts the lines that have an error into groups with the same verdict and the same error, apart from
// details such as ids. The largest group comes first.
func (t *tryReport) errorGroups() (groups [][]triedLine) {
	index := map[string]int{}
	for _, line := range t.lines {
		if line.Error == "" {
			continue
		}
		key := line.Verdict + fingerprint.ID(line.Error)
		if _, known := index[key]; !known {
			index[key] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[key]] = append(groups[index[key]], line)
	}
	slices.SortStableFunc(groups, func(a, b []triedLine) int { return len(b) - len(a) })
	return groups
}
