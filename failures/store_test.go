package failures

import (
	"fmt"
	"testing"
)

func TestSeqIn_uses_a_range_only_without_gaps(t *testing.T) {
	for want, seqs := range map[string][]int64{
		"seq BETWEEN $2 AND $3[x 4 6]": {4, 5, 6},
		"seq BETWEEN $2 AND $3[x 7 9]": {9, 8, 7},
		"seq = ANY($2)[x []]":          nil,
		"seq = ANY($2)[x [2 4 6]]":     {2, 4, 6},
		"seq = ANY($2)[x [1 2 2 4]]":   {1, 2, 2, 4},
	} {
		if got := fmt.Sprint(new(tx).seqIn(seqs, "x")); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
