package optional

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

// ErrNoSubscriber is the [broker.ErrUnrouted] of an exchange that exists, but from which no queue takes the message. Only
// this may be forgiven: drivers also call a message unrouted if its topic is gone.
var ErrNoSubscriber = fmt.Errorf("%w", broker.ErrUnrouted)
