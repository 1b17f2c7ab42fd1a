package daemon

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// ReportCheck ends a --check: it reports success, or returns err.
func ReportCheck(r *cmdutil.Runtime, err error) error {
	if err == nil {
		r.Notef("the configuration works; nothing was changed")
	}
	return err
}

// RunUntilOneEnds runs the functions concurrently. When one returns, it cancels the others and waits
// for them.
func RunUntilOneEnds(ctx context.Context, work []func(context.Context) error) (joinedErrors error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error)
	for _, run := range work {
		go func() { ended <- run(ctx) }()
	}
	for range work {
		joinedErrors = errors.Join(joinedErrors, <-ended)
		stop()
	}
	return joinedErrors
}
