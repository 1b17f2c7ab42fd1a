package figure

// Rounds measures every variant once per round, and returns the results by variant and then by
// round. It passes the round's number, from 1, to measure.
//
// Each round starts with the next variant, so that the leftovers of earlier runs do not always slow
// the same one. At the first error, Rounds stops and returns the results so far.
func Rounds[V, R any](rounds int, variants []V, measure func(round int, variant V) (R, error)) ([][]R, error) {
	results := make([][]R, len(variants))
	for round := range rounds {
		for i := range variants {
			k := (round + i) % len(variants)
			r, err := measure(round+1, variants[k])
			if err != nil {
				return results, err
			}
			results[k] = append(results[k], r)
		}
	}
	return results, nil
}

// CompareBy is [Compare] for one figure of two variants' results. It uses the rounds that both have
// completed, and needs at least one.
func CompareBy[R any](name, unit string, ours, peer []R, by func(R) float64) Row {
	n := min(len(ours), len(peer))
	return Compare(name, unit, Values(ours[:n], by), Values(peer[:n], by))
}
