package mysql

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

func TestOnlyRepeatedSlowSearchesPauseAPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var state pollState
		expectPlaces := func(want int) {
			t.Helper()
			if got := state.withoutPaused([]store.Place{{Lane: 1}, {Lane: 2}}); len(got) != want {
				t.Fatalf("got %v, want %d places", got, want)
			}
		}
		for _, took := range []time.Duration{time.Minute, 0, time.Minute, time.Minute, time.Minute} {
			expectPlaces(2)
			state.noteEmptySearch(store.Place{Lane: 1}, took)
		}
		expectPlaces(1)
		time.Sleep(maxPause)
		expectPlaces(2)
	})
}
