package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"sync/atomic"
)

// measure goes on after a trial that has failed, so that one mishap does not waste a night.
func measure(ctx context.Context, o options, trials []plannedTrial, j *resultsFile) (err error) {
	if len(trials) == 0 {
		return nil
	}
	if o.commit, err = treeCommit(ctx); err != nil {
		return err
	}
	var begun, failed atomic.Int64
	runTrials(ctx, trials, o.parallel, func(next plannedTrial) {
		log.Printf("trial %d of %d: %s, run %d, seed %d", begun.Add(1), len(trials), next.fault.name, next.number, o.seed)
		err := (&trial{plannedTrial: next, options: o}).run(ctx, func(r result) error {
			log.Printf("  %s %s: %+v exits %d %s", r.Fault, r.Library, r.score, r.Exits, r.Person)
			return j.add(r)
		})
		if err != nil {
			failed.Add(1)
			log.Printf("  %s was not measured: %v", next.fault.name, err)
		}
	})
	if ctx.Err() != nil {
		return errors.New("interrupted: the same command goes on from here")
	}
	if failed.Load() > 0 {
		return fmt.Errorf("%d trials failed: the same command repeats them", failed.Load())
	}
	return nil
}

// runTrials runs up to parallel trials at once. Those that need a broker of their own take turns, since there is only one for them.
func runTrials(ctx context.Context, trials []plannedTrial, parallel int, run func(plannedTrial)) {
	waiting := slices.Clone(trials)
	ended := make(chan plannedTrial)
	running := 0
	brokerTaken := false
	for {
		i := slices.IndexFunc(waiting, func(t plannedTrial) bool { return !brokerTaken || !t.fault.ownBroker })
		if i >= 0 && running < parallel && ctx.Err() == nil {
			next := waiting[i]
			waiting = slices.Delete(waiting, i, i+1)
			running++
			brokerTaken = brokerTaken || next.fault.ownBroker
			go func() {
				run(next)
				ended <- next
			}()
			continue
		}
		if running == 0 {
			return
		}
		if t := <-ended; t.fault.ownBroker {
			brokerTaken = false
		}
		running--
	}
}
