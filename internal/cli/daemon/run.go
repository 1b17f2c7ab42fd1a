package daemon

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

func ReportCheck(r *cmdutil.Runtime, err error) error {
	if err == nil {
		r.Notef("the configuration works; nothing was changed")
	}
	return err
}

// RunUntilOneEnds runs the functions side by side, and waits for all of them.
func RunUntilOneEnds(ctx context.Context, work []func(context.Context) error) (all error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error)
	for _, run := range work {
		go func() { ended <- run(ctx) }()
	}
	for range work {
		all = errors.Join(all, <-ended)
		stop()
	}
	return all
}
