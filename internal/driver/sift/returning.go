package sift

// On Kafka and JetStream, a scan hides nothing. So when the wait of a message ends, its consumer or the server returns it
// to its queue, whether or not a scan is copying it, and it would run twice. Neither can be stopped at that moment. The
// scan therefore gives way: it copies no message whose wait is over or nearly so.

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

var errReturning = fmt.Errorf("its wait is ending, so it returns to its own queue by itself: %w", broker.ErrRefused)

// GiveWay returns the result of [Message.Begin] for the copy of such a message, which is not sent. If the copy was meant
// for the message's own queue, the move succeeds all the same.
func GiveWay(toOwnQueue bool) error {
	if toOwnQueue {
		return ErrReplaced
	}
	return errReturning
}
