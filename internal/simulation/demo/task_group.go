package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// taskGroup runs the consumer and the store's server. They outlive [Demo.Run], until stop.
type taskGroup struct {
	ended chan error // names the first that has ended
	stops []func() error
}

func (c *taskGroup) start(ctx context.Context, name string, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	result := make(chan error, 1)
	go func() {
		result <- run(ctx)
		select {
		case c.ended <- fmt.Errorf("demo: %s has ended", name):
		default:
		}
	}()
	c.stops = append(c.stops, func() error {
		cancel()
		return <-result
	})
}

// stop ends them, the last one first, and returns their errors. Call it once.
func (c *taskGroup) stop() (err error) {
	for _, stop := range slices.Backward(c.stops) {
		err = errors.Join(err, stop())
	}
	return err
}
