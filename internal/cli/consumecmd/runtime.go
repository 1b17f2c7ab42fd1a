package consumecmd

import (
	"runtime"
	"slices"
)

// heapBallast makes collections rarer while the heap is small. A higher GOGC would also multiply a heap of large messages.
const heapBallast = 16 << 20

// tuneRuntime fits Go's runtime to a process that mostly waits for another. GOMAXPROCS and GOGC override it.
func tuneRuntime(queues []*queueFlags, getenv func(string) string) (restore func()) {
	var ballast []byte
	// Inside a package, memory counts for more: the program's one core sets the rate.
	inPackage := len(queues) == 0 || slices.ContainsFunc(queues, func(q *queueFlags) bool { return q.program != nil })
	if getenv("GOGC") == "" && !inPackage {
		ballast = make([]byte, heapBallast)
	}
	before := runtime.GOMAXPROCS(0)
	if n := usefulCores(queues, runtime.NumCPU()); n < before && getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(n)
	}
	return func() {
		runtime.KeepAlive(ballast)
		runtime.GOMAXPROCS(before)
	}
}

// usefulCores is one core for each concurrent call, but leaves half of them to the service. With a core to spare, Go wakes
// a thread whenever a message passes between goroutines, and that costs more than the work on the message.
func usefulCores(queues []*queueFlags, cores int) int {
	calls := 0
	for _, q := range queues {
		calls += max(q.concurrency, 1)
	}
	return min(max(calls, 1), (cores+1)/2)
}
