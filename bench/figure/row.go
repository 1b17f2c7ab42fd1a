// Package figure runs the rounds of a benchmark, and reports its ratios as the rows of a table.
package figure

import "slices"

// Row compares two figures of one run. A figure that was not recorded is 0.
type Row struct {
	Name   string  `json:"name"`
	Ours   float64 `json:"ours"`
	Peer   float64 `json:"peer"`
	Ratio  float64 `json:"ratio"`
	Unit   string  `json:"unit"`
	Rounds int     `json:"rounds"`

	// Low and High are the extremes among the ratios of single rounds.
	Low  float64 `json:"low,omitempty"`
	High float64 `json:"high,omitempty"`

	// AtLeast or AtMost is the target for the ratio; 0 is none.
	AtLeast float64 `json:"at_least,omitempty"`
	AtMost  float64 `json:"at_most,omitempty"`
}

// Compare takes the ratio of the medians. Both lists have one value for each round.
func Compare(name, unit string, ours, peer []float64) Row {
	r := Row{Name: name, Unit: unit, Rounds: len(ours), Ours: Median(ours), Peer: Median(peer)}
	r.Ratio = r.Ours / r.Peer
	single := make([]float64, len(ours))
	for i := range ours {
		single[i] = ours[i] / peer[i]
	}
	r.Low, r.High = slices.Min(single), slices.Max(single)
	return r
}

// Once compares two single values, such as a size and its limit.
func Once(name, unit string, ours, peer float64) Row {
	return Compare(name, unit, []float64{ours}, []float64{peer})
}

// Values picks one figure from the result of each round.
func Values[R any](results []R, by func(R) float64) []float64 {
	out := make([]float64, len(results))
	for i, r := range results {
		out[i] = by(r)
	}
	return out
}

// Median needs at least one value.
func Median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// Least sets a lower target; 0 is none.
func (r Row) Least(ratio float64) Row { r.AtLeast = ratio; return r }

// Most sets an upper target; 0 is none.
func (r Row) Most(ratio float64) Row { r.AtMost = ratio; return r }

// HasTarget reports whether the row can be missed.
func (r Row) HasTarget() bool { return r.AtLeast > 0 || r.AtMost > 0 }

// Missed goes by the exact ratio, not by the rounded one that a table shows.
func (r Row) Missed() bool { return r.Ratio < r.AtLeast || r.AtMost > 0 && r.Ratio > r.AtMost }
