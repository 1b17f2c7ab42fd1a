package kafka

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// notifier passes a session's notices to its subscriber.
type notifier struct {
	listener func(broker.Notice) // may be nil
	warned   sync.Map            // the time of the last warning, by format
}

func (n *notifier) notify(kind broker.NoticeKind, text string) {
	if n.listener != nil {
		n.listener(broker.Notice{Kind: kind, Text: text})
	}
}

// warn reports a fault, at most once a minute for each format. The session's lock is not held.
func (n *notifier) warn(format string, args ...any) {
	last, _ := n.warned.Load(format)
	if at, _ := last.(time.Time); time.Since(at) > time.Minute {
		n.warned.Store(format, time.Now())
		n.notify(broker.NoticeWarning, fmt.Sprintf(format, args...))
	}
}
