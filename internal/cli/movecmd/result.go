package movecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// moveRun is the shared part of the commands that move or remove messages. They count, ask, show
// progress, and always print a result.
type moveRun struct {
	*cmdutil.Runtime
	pastVerb string // what happened to a message: "replayed"
	replayID string // of a replay
	from     string // where the messages wait; empty for several queues

	readOnly   bool // the messages stay, so the next run begins with the same ones
	fansOut    bool // a copy goes to every subscriber, so one that fails may still reach some
	mayLeave   bool // the messages also leave by themselves
	isPart     bool // the text has one result for all parts
	byPosition bool // a message is named by its position

	hidden int // messages that no scan can reach: see [queuesession.Coverage.Hidden]

	outcome       triage.Outcome // once it is finished
	resultPrinted bool           // the result was printed
	reasons       []string       // that the text output has given for messages that stay
	unlisted      bool           // more messages stay than it has named
	failure       error          // the first refused permission, or else the last one
	progress      *cmdutil.Progress
}

// maxListedMessages is how many messages of a kind the text output lists. JSON has all of them.
const maxListedMessages = 10

// withProgress adds the callbacks for progress, refusals and failures to b.
func (v *moveRun) withProgress(b triage.Bounds, goal int) triage.Bounds {
	v.progress = v.NewProgress(v.pastVerb, goal)
	v.byPosition = slices.ContainsFunc(b.Select.IDs, queuesession.IsPosition)
	b.Moved = v.progress.Update
	b.Refused = v.onRefused
	b.Failed = v.onFailed
	return b
}

// keptLine is a selected message that stays in its queue, in --output json.
type keptLine struct {
	Type      string      `json:"type"` // "refused", or "failed": its copy did not arrive
	ID        string      `json:"id,omitempty"`
	MessageID string      `json:"message_id,omitempty"`
	Position  int         `json:"position"`
	Key       string      `json:"key"`
	Why       string      `json:"why"`
	Code      queues.Code `json:"code,omitempty"` // of a refusal
}

func (v *moveRun) onRefused(f triage.Refusal) {
	v.reportKept("refused", f.Message, f.Why)
}

func (v *moveRun) onFailed(m *broker.Stored, err error) {
	if !cmdutil.IsAny(v.failure, broker.ErrPermission) {
		v.failure = err
	}
	v.reportKept("failed", m, err.Error())
}

// reportKept says why a message stays where it is. The text output has each reason once.
func (v *moveRun) reportKept(what string, m *broker.Stored, reason string) {
	why := cmdutil.WordRefusals(reason)
	e := triage.NewEntry(m, triage.Detail{})
	if v.JSON() {
		// The result line comes whatever becomes of this one.
		_ = v.EmitJSON(keptLine{Type: what, ID: e.ID, MessageID: e.MessageID, Position: e.Position, Key: e.Key, Why: why, Code: queues.CodeOf(reason)})
		return
	}
	if v.progress != nil {
		v.progress.Clear()
	}
	switch {
	case len(v.reasons) < maxListedMessages && !slices.Contains(v.reasons, why):
		v.reasons = append(v.reasons, why)
		v.Notef("%s #%d %s key %q: %s", what, e.Position, render.Printable(render.OrDash(triage.Name(m))), e.Key, render.Printable(why))
	case !v.unlisted:
		v.unlisted = true
		v.Notef("%s more, which are counted below (--output json lists all)", what)
	}
}

// resultLine is the last line of --output json.
type resultLine struct {
	Type     string      `json:"type"` // always "result"
	Verb     string      `json:"verb"`
	From     string      `json:"from,omitempty"` // where they wait; empty for several queues
	DryRun   bool        `json:"dry_run,omitempty"`
	Refusal  queues.Code `json:"refusal,omitempty"` // of a whole dry run
	ReplayID string      `json:"replay_id,omitempty"`
	triage.Outcome
	Kept  int    `json:"kept"`
	Left  int    `json:"left"`
	Error string `json:"error,omitempty"`
}

// finish prints what was done, and turns "less than was asked" into an error.
func (v *moveRun) finish(o triage.Outcome, err error) error {
	o.Total += v.hidden
	v.outcome = o
	if v.progress != nil {
		v.progress.Clear()
	}
	stopped := errors.Is(err, context.Canceled)
	printErr := v.printOutcome(o, err)
	if err == nil {
		err = printErr
	}
	switch {
	case stopped && cmdutil.IsAny(err, broker.ErrUnknown, broker.ErrDetached): // copies or removals are in doubt, and err says so
		err = errors.Join(cmdutil.Incomplete("stopped after "+textfmt.Count(o.Moved, "message")), err)
	case stopped && v.readOnly:
		err = cmdutil.Incomplete(fmt.Sprintf("stopped after %s; %d were not looked at; the next run begins with the first message again",
			textfmt.Count(o.Moved, "message"), o.Left()))
	case stopped:
		err = cmdutil.Incomplete(fmt.Sprintf("stopped after %s; %d were not looked at; run the same command again to continue",
			textfmt.Count(o.Moved, "message"), o.Left()))
	case err == nil:
		err = v.checkComplete(o)
	}
	if err != nil && v.byPosition && o.Moved > 0 { // the same command would take other messages
		return fmt.Errorf("%w\npositions change when messages leave: run peek first, and name the rest by their ids", err)
	}
	return err
}

// warnOfLimit adds to err that the same command would go beyond its limit. Many errors advise to run it again.
func warnOfLimit(err error, limit, moved int) error {
	if err == nil || limit == 0 || moved == 0 {
		return err
	}
	return fmt.Errorf("%w\nthis run has used %d of --limit %d, and the next one counts from 0: lower the limit first", err, moved, limit)
}

// CheckComplete is an error if a command that ran to its end has done less than was asked.
func (v *moveRun) checkComplete(o triage.Outcome) error {
	switch {
	case cmdutil.IsAny(v.failure, broker.ErrPermission):
		return fmt.Errorf("%s could not be sent, and nothing is lost: %w", textfmt.Count(o.Failed, "message"), v.failure)
	case o.Failed > 0 && cmdutil.IsAboutEmbeddedBroker(v.failure):
		return cmdutil.Incomplete(fmt.Sprintf("%s could not be sent: %v\n%s", textfmt.Count(o.Failed, "message"), v.failure, cmdutil.ErrorAdvice(v.failure)))
	case v.fansOut && cmdutil.IsAny(v.failure, broker.ErrRefused):
		return cmdutil.Incomplete(fmt.Sprintf("the copies of %s failed, so they stay. If one subscriber's queue is full, the others may have got these copies, "+
			"and get them again with each replay: check that before you run the same command again", textfmt.Count(o.Failed, "message")))
	case o.Failed > 0 && cmdutil.IsAny(v.failure, broker.ErrRefused):
		return cmdutil.Incomplete(fmt.Sprintf("the broker refused %s. The target may be full, or a message too large. "+
			"The originals are still in their queue: fix the cause, then run the same command again", textfmt.Count(o.Failed, "message")))
	case o.Failed > 0:
		return cmdutil.Incomplete(fmt.Sprintf("%s could not be sent: %s", textfmt.Count(o.Failed, "message"), cmdutil.ErrorAdvice(v.failure)))
	case queuesession.TakenByOthers(o) > 0 && !v.mayLeave:
		return cmdutil.Incomplete(fmt.Sprintf("%s that had been counted could not be found: somebody else took them, or is looking at them; run the same command again to find out",
			textfmt.Count(o.Gone, "message")))
	case o.Incomplete != "" && !v.mayLeave:
		return cmdutil.Incomplete("the result may be incomplete: " + o.Incomplete)
	case o.Refused > 0:
		return cmdutil.Incomplete(textfmt.Count(o.Refused, "message") + " refused and left in place")
	}
	return nil
}

// ensureJSONResult prints the result line if the command ended before it did. Scripts always get one.
func (v *moveRun) ensureJSONResult(err error) error {
	if !v.JSON() || v.resultPrinted {
		return err
	}
	return errors.Join(err, v.printOutcome(v.outcome, err))
}

func (v *moveRun) printOutcome(o triage.Outcome, err error) error {
	v.resultPrinted = true
	if v.JSON() {
		line := resultLine{
			Type: "result", Verb: v.pastVerb, From: v.from, ReplayID: v.replayID, Outcome: o, Kept: o.Kept(), Left: o.Left(),
		}
		if err != nil {
			line.Error = err.Error()
		}
		return v.EmitJSON(line)
	}
	if v.isPart {
		return nil
	}
	text := fmt.Sprintf("%s %d, kept %d%s, failed %d", v.pastVerb, o.Moved, o.Kept(), keptReasons(o), o.Failed)
	if o.Gone > 0 {
		text += fmt.Sprintf(", gone %d", o.Gone)
	}
	if v.replayID != "" {
		text += "; replay id " + v.replayID
	}
	_, printErr := fmt.Fprintln(v.Stdout, text)
	if o.Total == 0 && err == nil {
		v.NoteEmbeddedFolder()
	}
	return printErr
}

// keptReasons says why messages stay, in brackets; nothing when none do.
func keptReasons(o triage.Outcome) string {
	var parts []string
	add := func(n int, what string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", what, n))
		}
	}
	add(o.Refused, "refused")
	add(o.Unmatched-o.Unchecked.Count, "not matching")
	add(o.Unchecked.Count, "not checked")
	add(o.Elsewhere, "of other queues")
	add(o.Unknown, "of unknown queues")
	add(o.Left(), "not reached")
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}
