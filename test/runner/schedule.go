package main

import (
	"context"
	"slices"
)

// load is how many cores a part may keep busy, with its servers.
func (p part) load() float64 {
	if p.mostlyWaits {
		return 0.5
	}
	return 1
}

// schedule runs the parts without a load above cores. Whenever one ends, the first that fits starts.
func schedule(ctx context.Context, waiting []part, cores int, run func(part) *result) []*result {
	type ending struct {
		load   float64
		result *result
	}
	var results []*result
	waiting = slices.Clone(waiting)
	ended := make(chan ending)
	for load := 0.0; ; {
		next := slices.IndexFunc(waiting, func(p part) bool { return load+p.load() <= float64(cores) })
		switch {
		case next >= 0 && ctx.Err() == nil:
			p := waiting[next]
			waiting = slices.Delete(waiting, next, next+1)
			load += p.load()
			go func() { ended <- ending{p.load(), run(p)} }()
		case load > 0:
			e := <-ended
			load -= e.load
			results = append(results, e.result)
		default:
			return results
		}
	}
}
