package sidecar

// A call that hangs is given up, and its message is retried. But the call runs on, and may still end. If it ends well, the
// retry would repeat its work, or find its record in the inbox and be parked as possibly half done. If it fails after a
// commit, the retry would be skipped. So a queue keeps such a verdict for the message's next delivery to this process.

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// maxLateVerdicts bounds a queue's late verdicts, whose messages may end in another process.
const maxLateVerdicts = 1000

type lateVerdict struct {
	message  [sha256.Size]byte
	response *workerResponse
	shared   bool // its call was a batch of several messages
}

// lateVerdicts has the verdicts of abandoned calls, oldest first.
type lateVerdicts struct {
	mu       sync.Mutex
	verdicts []lateVerdict
}

// digestOf is the same for each retry of a message. A replay is a person's wish to run it, and gets another.
func digestOf(m *holdfast.Message) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %q %v %x",
		m.ID, m.Type, m.Origin.Exchange, m.Origin.Key, m.CorrelationID, m.Headers[broker.HeaderReplayID], sha256.Sum256(m.Body)))
}

func (l *lateVerdicts) add(c *call, resp *workerResponse) {
	if resp.verdict() != done && !resp.Inbox.use(c.shared).MayBeCommitted() {
		return
	}
	verdict := lateVerdict{message: digestOf(c.message), response: resp, shared: c.shared}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.verdicts) == maxLateVerdicts {
		l.verdicts = slices.Delete(l.verdicts, 0, 1)
	}
	l.verdicts = append(l.verdicts, verdict)
}

// take returns the verdict done of an earlier call with c's message, or nil if c must run. It tells the consumer of a commit
// in that call. Each verdict serves one delivery.
func (l *lateVerdicts) take(c *call) *workerResponse {
	// Without an id, an equal message may be another one. So it must at least have been given up itself.
	if c.message.ID == "" && !wasGivenUp(c.message) {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.verdicts) == 0 { // which saves the hash
		return nil
	}
	digest := digestOf(c.message)
	i := slices.IndexFunc(l.verdicts, func(v lateVerdict) bool { return v.message == digest })
	if i < 0 {
		return nil
	}
	verdict := l.verdicts[i]
	l.verdicts = slices.Delete(l.verdicts, i, i+1)
	handlercall.MemoOf(c.ctx).AddInboxUse(verdict.response.Inbox.use(verdict.shared))
	if verdict.response.verdict() != done {
		return nil
	}
	return verdict.response
}

// wasGivenUp reports whether m has last come back because its call had not ended.
func wasGivenUp(m *holdfast.Message) bool {
	lastError, _ := m.Headers[broker.HeaderError].(string)
	return lastAttemptTimedOut(m) || strings.Contains(lastError, errStillRunning.Error())
}
