package holdfast

import (
	"sync"
	"time"
)

// pendingCopies counts the messages that wait for the broker to store their copies. That normally takes a moment. When the
// broker accepts no copies (a memory or disk alarm, a missing parking place), each message occupies a place in the
// prefetch. The dispatcher then makes room, so that messages that need no copy keep flowing.
type pendingCopies struct {
	mu             sync.Mutex
	waiting        int    // handed over to the driver, or refused and to be tried again
	bytes          int    // total size of their bodies
	refused        int    // those of them that the broker refused
	lastRefusal    string // the reason for the last refusal
	prefetch       int    // size of the current prefetch
	carriedOver    int    // waiting since an earlier prefetch; they occupy no places
	blocked        bool   // the broker said that it takes none
	waitingAtPoll  int    // how many were waiting at the last look
	endedSincePoll int    // how many have ended since then
	stalled        bool   // none ended between two looks

	longestWait time.Duration // the longest wait in this session
}

// maxCopies and maxCopyBytes bound what a consumer keeps in memory for a broker
// that takes no copies. Beyond them it stands still and is not ready.
const (
	maxCopies    = 1000
	maxCopyBytes = 64 << 20
)

func (c *pendingCopies) begin(size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting++
	c.bytes += size
}

// addRefused records that the broker refused a copy, for the first time or again.
func (c *pendingCopies) addRefused(first bool, err error) {
	why, _ := errorTexts(err)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastRefusal = why; first {
		c.refused++
	}
}

// removeRefused records that a refused copy is no longer waiting.
func (c *pendingCopies) removeRefused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refused--
}

func (c *pendingCopies) end(size int, waited time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.longestWait = max(c.longestWait, waited)
	c.waiting--
	c.bytes -= size
	c.carriedOver = min(c.carriedOver, c.waiting)
	c.endedSincePoll++
}

// count is how many messages wait for their copies.
func (c *pendingCopies) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting
}

// takeLongestWait returns the longest wait of a copy since the last call.
func (c *pendingCopies) takeLongestWait() (longest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	longest, c.longestWait = c.longestWait, 0
	return longest
}

func (c *pendingCopies) setBlocked(blocked bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked = blocked
}

// brokerAccepts reports whether the broker takes copies, as far as it has said.
func (c *pendingCopies) brokerAccepts() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.blocked
}

// poll is called once a second.
func (c *pendingCopies) poll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stalled = c.endedSincePoll == 0 && c.waitingAtPoll > 0
	c.waitingAtPoll, c.endedSincePoll = c.waiting, 0
}

// blockedAndStalled reports whether the broker takes no copies, and has stored those that it took before.
func (c *pendingCopies) blockedAndStalled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocked && c.stalled
}

// notWorthWaiting is how many messages nobody has to wait for: the broker has refused their copies, or it takes
// none for now and has stored those that it took before.
func (c *pendingCopies) notWorthWaiting() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocked && c.stalled {
		return c.waiting
	}
	return c.refused
}

// startPrefetch records the start of a new prefetch. Messages that are already waiting do not count against it.
func (c *pendingCopies) startPrefetch(places int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prefetch, c.carriedOver = places, c.waiting
}

// health says how many messages wait for a broker that takes no copies, why, and
// whether they take up all of a prefetch.
func (c *pendingCopies) health() (stuck int, why string, full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refused > 0 {
		why = c.lastRefusal
	}
	stuck = c.stuckLocked()
	return stuck, why, stuck > 0 && stuck-c.carriedOver >= c.prefetch
}

func (c *pendingCopies) stuckLocked() int {
	if c.blocked || c.stalled {
		return c.waiting
	}
	return c.refused
}

// prefetchExceeds reports whether the prefetch is larger than the number of handlers.
func (c *pendingCopies) prefetchExceeds(concurrency int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.prefetch > concurrency
}

// crowdPrefetch reports whether stuck messages take up more than half of a prefetch, and there is memory for more of them.
func (c *pendingCopies) crowdPrefetch() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return 2*(c.stuckLocked()-c.carriedOver) > c.prefetch && c.waiting < maxCopies+c.prefetch && c.bytes < maxCopyBytes
}
