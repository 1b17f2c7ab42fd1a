package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// taskGroup runs the consumer and the store's server. They outlive [Demo.Run], until stop.
type taskGroup struct {
	ended chan error // gets an error that names the first task that ends
	stops []func() error
}

// start runs a task in the background. The end of ctx does not stop it.
func (g *taskGroup) start(ctx context.Context, name string, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	result := make(chan error, 1)
	go func() {
		result <- run(ctx)
		select {
		case g.ended <- fmt.Errorf("demo: %s has ended", name):
		default: // another task has ended first
		}
	}()
	g.stops = append(g.stops, func() error {
		cancel()
		return <-result
	})
}

// stop ends the tasks, the last one first, and returns their errors. Call it once.
func (g *taskGroup) stop() (err error) {
	for _, stop := range slices.Backward(g.stops) {
		err = errors.Join(err, stop())
	}
	return err
}
