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

	// Reference names a variant that does only the unavoidable work, and ReferenceRatio is what it
	// reached against the same peer in the same run.
	Reference      string  `json:"reference,omitempty"`
	ReferenceRatio float64 `json:"reference_ratio,omitempty"`

	// Reason says why the ratio is lost or the target is missed. The page adds it, so a result does not store it.
	Reason string `json:"-"`

	// Group is the heading of the row's table, if its part has several.
	Group string `json:"group,omitempty"`
}

// Compare takes the ratio of the medians. Both lists have one value for each round.
func Compare(name, unit string, ours, peer []float64) Row {
	r := Row{Name: name, Unit: unit, Rounds: len(ours), Ours: Median(ours), Peer: Median(peer)}
	r.Ratio = r.Ours / r.Peer
	single := ratios(ours, peer)
	r.Low = slices.Min(single)
	r.High = slices.Max(single)
	return r
}

// Paired takes the median of the rounds' ratios. With short rounds, that cancels a drift of the machine's speed.
func Paired(name, unit string, ours, peer []float64) Row {
	r := Compare(name, unit, ours, peer)
	r.Ratio = Median(ratios(ours, peer))
	return r
}

func ratios(ours, peer []float64) []float64 {
	single := make([]float64, len(ours))
	for i := range ours {
		single[i] = ours[i] / peer[i]
	}
	return single
}

// Once compares two single values, such as a size and its limit.
func Once(name, unit string, ours, peer float64) Row {
	return Compare(name, unit, []float64{ours}, []float64{peer})
}

// Alone is a figure without a peer, and so without a ratio.
func Alone(name, unit string, value float64) Row {
	return Row{Name: name, Unit: unit, Rounds: 1, Ours: value}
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

// MeasuredLimit records the ratio that a reference reached in our place. A table shows it
// as in "the handler alone gets a ratio of 11.97".
func (r Row) MeasuredLimit(reference string, ratio float64) Row {
	r.Reference = reference
	r.ReferenceRatio = ratio
	return r
}

// In puts the row into a group.
func (r Row) In(group string) Row { r.Group = group; return r }

// RatioOnly drops figures that another row has.
func (r Row) RatioOnly() Row {
	r.Ours = 0
	r.Peer = 0
	return r
}

// Missed goes by the exact ratio, not by the rounded one that a table shows.
func (r Row) Missed() bool { return r.Ratio < r.AtLeast || r.AtMost > 0 && r.Ratio > r.AtMost }
