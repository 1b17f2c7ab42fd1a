package consumecmd

import (
	"runtime"
	"slices"
)

// heapBallast is the size of an unused allocation, which makes garbage collections rarer while the heap is small. A
// higher GOGC would do that too, but would also multiply a heap of large messages.
const heapBallast = 16 << 20

// tuneRuntime fits Go's runtime to a process that mostly waits for another. GOMAXPROCS and GOGC override it.
func tuneRuntime(queues []*queueFlags, getenv func(string) string) (restore func()) {
	var ballast []byte
	// The sidecar of a Python or Node program gets no ballast. Its memory matters more than its speed, because the
	// program's single core limits the rate. Only such a sidecar can have no queues.
	hasParentProgram := len(queues) == 0 || slices.ContainsFunc(queues, func(q *queueFlags) bool { return q.program != nil })
	if getenv("GOGC") == "" && !hasParentProgram {
		ballast = make([]byte, heapBallast)
	}
	before := runtime.GOMAXPROCS(0) // 0 only reads the value
	if n := usefulCores(queues, runtime.NumCPU()); n < before && getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(n)
	}
	return func() {
		runtime.KeepAlive(ballast) // keeps the ballast from being collected until now
		runtime.GOMAXPROCS(before)
	}
}

// usefulCores returns one core for each concurrent call, but at most half of the machine's, to leave the rest to the
// service. More would be slower: with a core to spare, Go wakes a thread whenever a message passes between goroutines,
// and that costs more than the work on the message.
func usefulCores(queues []*queueFlags, cores int) int {
	calls := 0
	for _, q := range queues {
		calls += max(q.concurrency, 1)
	}
	return min(max(calls, 1), (cores+1)/2)
}
