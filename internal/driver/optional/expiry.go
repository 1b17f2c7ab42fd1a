package optional

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// ParkedRenewer is a session on a broker that deletes parked messages after a while.
type ParkedRenewer interface {
	// RenewParked makes the session replace old parked messages by copies until it ends, if its driver can. It returns
	// at once. Messages for which isSecret is true are left to expire.
	RenewParked(isSecret func(*broker.Message) bool)
}

// ParkedAgeReader is a driver whose broker shows the age of a message only by delivering it, so that a survey has none.
type ParkedAgeReader interface {
	// ReadParkedAge reads the parked queue of a source, and returns how much of its retention the oldest message has
	// used up. It returns 0 if it finds none, and may do so without reading if none can have reached minAge. When ctx
	// ends, it returns what it has found so far.
	ReadParkedAge(ctx context.Context, queue string, minAge time.Duration) (time.Duration, error)
}
