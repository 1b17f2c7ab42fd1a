package movecmd

import (
	"context"
	"errors"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

// findHeld announces the held messages that the replay also sends, and names those that it leaves. A held message is
// still on its way to its queue, so only --from sends it elsewhere or changes it.
func (f *replayFlags) findHeld(ctx context.Context, r *cmdutil.Runtime, gate *moves.Gate, o triage.ReplayOptions) []queuesession.Hold {
	if flags := f.detourArgs(); len(flags) > 0 {
		f.location.NameHeld(ctx, r, &f.selector, "replay "+strings.Join(flags, " "))
		return nil
	}
	holds := f.location.FindHeld(ctx, r, o.Select, gate.TakesHeld)
	for _, h := range holds {
		f.location.Incomplete = f.location.Incomplete || h.Unsure
		if h.Count > 0 {
			f.takesHeld = true
			r.Notef("%s: the replay includes %s held after the last attempt%s", h.Queue, textfmt.Count(h.Count, "message"), map[bool]string{true: ", as far as --limit allows"}[o.Limit > 0])
		}
		h.NoteLeft(r, &f.selector, "resume")
	}
	return holds
}

// detourArgs returns the flags with which a copy is not simply the message, in its own queue.
func (f *replayFlags) detourArgs() (flags []string) {
	if f.to == string(triage.RouteOrigin) {
		flags = append(flags, "--to origin")
	}
	flags = append(flags, cmdutil.FlagArgs("to-queue", f.toQueue)...)
	flags = append(flags, f.changes.Args()...)
	if len(flags) > 0 {
		flags = append(flags, cmdutil.FlagArgs("refuse-keys", f.refuseKeys...)...)
	}
	return flags
}

// replayHolds continues a replay that has done so much, and has ended with err.
func (f *replayFlags) replayHolds(ctx context.Context, b app.Broker, holds []queuesession.Hold, start func(from string) *replayRun, done triage.Outcome, err error) (all triage.Outcome, _ error) {
	stopped := ctx.Err() != nil || err != nil && (done.Refused == 0 || done.Failed+done.Left() > 0)
	for _, h := range holds {
		v := start(h.Queue)
		used := done.Moved + done.Failed + all.Moved + all.Failed
		switch limit := v.options.Limit; {
		case h.Count == 0, limit > 0 && used >= limit:
			continue
		case stopped:
			queuesession.Hold{Queue: h.Queue, Source: h.Source, Left: h.Count}.NoteLeft(v.Runtime, &f.selector, "resume")
			continue
		case limit > 0:
			v.options.Limit = limit - used
		}
		failed := v.ensureJSONResult(v.runHeld(ctx, b, &f.location, h))
		if v.missedHeld {
			f.location.Incomplete = true
			queuesession.Hold{Queue: h.Queue, Source: h.Source, Unsure: true}.NoteLeft(v.Runtime, &f.selector, "resume")
		}
		all.Add(v.outcome)
		stopped = ctx.Err() != nil
		err = errors.Join(err, failed)
	}
	return all, err
}

// runHeld replays the counted messages of a hold. Those that leave it meanwhile are not missing: their hold has ended.
func (v *replayRun) runHeld(ctx context.Context, b app.Broker, f *queuesession.Location, h queuesession.Hold) error {
	v.source = triage.Place{Queue: h.Queue}
	v.destinations = []string{h.Source}
	v.options.Queue = h.Source
	v.options.Counted = h.Taken
	v.gate.Move.Ours = true
	v.mayLeave = true
	if err := v.checkTarget(ctx, b, h.Source); err != nil {
		return err
	}
	goal := queuesession.CapAtLimit(h.Count, v.options.Limit)
	if v.dryRun {
		return v.rehearseHeld(ctx, b, f, goal)
	}
	if err := v.checkDestinations(ctx, goal); err != nil {
		return err
	}
	v.Notef("%s: replaying %s to queue %s", h.Queue, textfmt.Count(goal, "held message"), h.Source)
	if err := v.Confirm(ctx, "Replay %s of %s?", textfmt.Count(goal, "held message"), render.Printable(h.Source)); err != nil {
		return err
	}
	v.options.Bounds = v.withProgress(v.options.Bounds, goal)
	outcome, err := v.gate.ReplayHeld(ctx, f.Holds, contents.Hold(h), v.options)
	v.missedHeld = outcome.Incomplete == moves.HoldWasChanging
	v.progress.Clear()
	if n := goal - outcome.Moved - outcome.Failed - outcome.Refused; n > 0 && err == nil && !v.missedHeld {
		v.Notef("%s: its consumer has taken %s meanwhile, and returns them itself", h.Queue, textfmt.Count(n, "held message"))
	}
	v.replayID = v.options.ID
	return v.finish(outcome, err)
}

// rehearseHeld scans only once, because it prints as it goes.
func (v *replayRun) rehearseHeld(ctx context.Context, b app.Broker, f *queuesession.Location, goal int) error {
	_, err := f.Holds.Scan(ctx, v.source.Queue, func(q readcost.Queue) (contents.HoldScan, error) {
		v.options.Window = triage.WindowOf(q.Depth)
		return contents.HoldScan{Done: true}, v.runDry(ctx, b, f)
	})
	v.missedHeld = err == nil && v.outcome.Moved+v.outcome.Refused < goal
	return err
}
