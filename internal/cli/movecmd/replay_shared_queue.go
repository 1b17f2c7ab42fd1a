package movecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// warnOfSharedQueue is for --to-queue. The checker refuses mixed origins only if the messages name them.
func (v *replayPart) warnOfSharedQueue(ctx context.Context, catalog *queues.Catalog) {
	if !v.options.Force || v.isOurs {
		return
	}
	listed, _ := catalog.Listed(ctx, v.source.Queue)
	if len(listed.Sources) < 2 {
		return
	}
	others := slices.DeleteFunc(slices.Clone(listed.Sources), func(source string) bool { return source == v.options.Queue })
	v.Warnf("%s also gets the dead letters of %s. Those that do not say where they failed would go to %s too: pick yours with --filter",
		v.source.Queue, render.Printable(strings.Join(others, ", ")), v.options.Queue)
}
