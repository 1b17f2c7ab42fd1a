package movecmd

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// A dead-letter exchange may put one failed message into several queues, and a replay must send it only once. The
// checker removes such duplicates from the queues that the user has selected. This file reports that, and suggests
// commands for the duplicates in other queues.

func noteRemovedDuplicates(r *cmdutil.Runtime, removed map[string]int) {
	for _, queue := range slices.Sorted(maps.Keys(removed)) {
		r.Notef("%s: removed %s of the same originals, so that each is sent once", queue, textfmt.Count(removed[queue], "other dead letter"))
	}
}

// adviseOnDuplicates suggests commands for the queues that still have duplicates of the messages that a part has sent.
func (f *replayFlags) adviseOnDuplicates(ctx context.Context, driver app.Broker, part *replayPart) {
	sourcesByQueue := part.duplicatesIn
	if part.outcome.Moved == 0 {
		return
	}
	for _, q := range slices.Sorted(maps.Keys(sourcesByQueue)) {
		if depth, err := driver.Depth(ctx, q); err != nil || depth.Messages > 0 { // unless it is known to be empty
			f.adviseOnQueue(part, q, slices.Sorted(slices.Values(sourcesByQueue[q])))
		}
	}
}

func (f *replayFlags) adviseOnQueue(part *replayPart, queue string, sources []string) {
	command := func(verb string, sources ...string) string {
		words := append([]string{verb}, f.selector.Args()...)
		return render.Printable(queuesession.SuggestedCommand(part.Runtime, strings.Join(words, " "), queuesession.Flags{From: queue}, sources...))
	}
	for _, source := range sources {
		part.Notef("  look at the copies:   %s", command("peek", source))
	}
	if f.dryRun {
		return
	}
	unsent := part.outcome.Refused + part.outcome.Failed + part.outcome.Gone + part.outcome.Left()
	isByPosition := slices.ContainsFunc(f.selector.IDs, queuesession.IsPosition) // The suggested command cannot repeat that.
	if unsent > 0 || isByPosition {
		part.Notef("  discard them, once you have replayed the rest of %s:   %s", render.Printable(part.from), command("discard", sources...))
	} else {
		part.Notef("  discard them, unless somebody needs them there:   %s", command("discard", sources...))
	}
}

// noteRemovedDuplicates reports the duplicates that were removed, by queue, while sentPart was sent. The part for such
// a queue will no longer find them, so its goal is lowered.
func (j *replayJob) noteRemovedDuplicates(sentPart *replayPart, removed map[string]int) {
	noteRemovedDuplicates(j.Runtime, removed)
	for _, p := range j.parts {
		if n := removed[p.from]; n > 0 && p != sentPart && !p.hasPrintedResult {
			p.goal = max(p.goal-n, 0)
			p.options.Window = 0 // The depth is out of date, so the part counts its queue again.
		}
	}
}
