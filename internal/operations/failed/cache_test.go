package failed

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestCache_lets_an_expired_read_stand_in_for_a_slow_one(t *testing.T) {
	for failedInHolds, want := range map[int64]int64{6000: 6000, 6100: 6000, 10: 0} {
		synctest.Test(t, func(t *testing.T) {
			var cache Cache[string]
			reads := 0
			read := func(context.Context) Read {
				if reads++; reads > 1 {
					time.Sleep(time.Minute)
				}
				result := readOf(6000)
				result.At = time.Now()
				return result
			}
			cache.Get(t.Context(), "", 6000, read)
			cache.Get(t.Context(), "", 6000, read)
			time.Sleep(ReadLifetime + time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			got := cache.Get(ctx, "", failedInHolds, read)
			time.Sleep(time.Minute)
			if got.Total != want || (got.Err == nil) != (want > 0) || reads != 2 {
				t.Errorf("with %d in the hold, %d stand in after %d reads: %v", failedInHolds, got.Total, reads, got.Err)
			}
		})
	}
}
