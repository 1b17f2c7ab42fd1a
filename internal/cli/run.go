package cli

import (
	"context"
	"errors"
)

func checked(r *root, err error) error {
	if err == nil {
		r.say("the configuration works; nothing was changed")
	}
	return err
}

// untilOneEnds runs the functions side by side, and waits for all of them.
func untilOneEnds(ctx context.Context, work []func(context.Context) error) (all error) {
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
