package consumecmd

import (
	"runtime"
	"testing"
)

func TestRuntime_gets_a_core_for_each_call_up_to_half(t *testing.T) {
	queues := []*queueFlags{{batch: 50}, {concurrency: 4}}
	for cores, want := range map[int]int{1: 1, 2: 1, 8: 4, 64: 5} {
		if got := usefulCores(queues, cores); got != want {
			t.Errorf("%d of %d cores, want %d", got, cores, want)
		}
	}
}

func TestRuntime_leaves_the_users_choice_alone(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	for setting, want := range map[string]int{"": 1, "3": 3} {
		restore := tuneRuntime([]*queueFlags{{}}, func(name string) string { return map[string]string{"GOMAXPROCS": setting}[name] })
		during := runtime.GOMAXPROCS(0)
		if restore(); during != want || runtime.GOMAXPROCS(0) != 3 {
			t.Errorf("GOMAXPROCS=%s: %d cores, and %d afterwards", setting, during, runtime.GOMAXPROCS(0))
		}
	}
}
