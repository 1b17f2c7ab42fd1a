package movecmd

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
)

func noteRemovedCopies(r *cmdutil.Runtime, removed map[string]int) {
	for _, queue := range slices.Sorted(maps.Keys(removed)) {
		r.Notef("%s: removed %s of the same originals, so that each is sent once", queue, textfmt.Count(removed[queue], "other dead letter"))
	}
}

// adviseOnCopies suggests commands for the queues that still have copies of the replayed messages.
func (f *replayFlags) adviseOnCopies(ctx context.Context, b app.Broker, v *replayPart) {
	others := v.copiesIn
	if v.outcome.Moved == 0 {
		return
	}
	for _, q := range slices.Sorted(maps.Keys(others)) {
		if depth, err := b.Depth(ctx, q); err != nil || depth.Messages > 0 {
			f.adviseOnQueue(v, q, slices.Sorted(slices.Values(others[q])))
		}
	}
}

func (f *replayFlags) adviseOnQueue(v *replayPart, queue string, sources []string) {
	command := func(verb string, sources ...string) string {
		words := append([]string{verb}, f.selector.Args()...)
		return render.Printable(queuesession.SuggestedCommand(v.Runtime, strings.Join(words, " "), queuesession.Flags{From: queue}, sources...))
	}
	for _, source := range sources {
		v.Notef("  look at the copies:   %s", command("peek", source))
	}
	if f.dryRun {
		return
	}
	unsent := v.outcome.Refused + v.outcome.Failed + v.outcome.Gone + v.outcome.Left()
	isByPosition := slices.ContainsFunc(f.selector.IDs, queuesession.IsPosition) // The suggested command cannot repeat that.
	if unsent > 0 || isByPosition {
		v.Notef("  discard them, once you have replayed the rest of %s:   %s", render.Printable(v.from), command("discard", sources...))
	} else {
		v.Notef("  discard them, unless somebody needs them there:   %s", command("discard", sources...))
	}
}

// noteRemovedCopies reports the letters that have left with the copy of another. A later part no longer finds them.
func (j *replayJob) noteRemovedCopies(sent *replayPart, removed map[string]int) {
	noteRemovedCopies(j.Runtime, removed)
	for _, p := range j.parts {
		if n := removed[p.from]; n > 0 && p != sent && !p.resultPrinted {
			p.goal = max(p.goal-n, 0)
			p.options.Window = 0
		}
	}
}
