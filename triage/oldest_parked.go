package triage

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/pruning"
)

// Parking is a broker whose parked messages can be listed.
type Parking interface {
	broker.Sifter
	broker.Places
}

// OldestParked returns a function for inbox.Retention. It returns when the oldest parked message of these
// source queues failed for the first time. For this it browses each parked message ([List]). If a message
// does not say when it was parked, the function returns an error, because nobody knows then which records
// its replay needs. It also returns one if a failure store empties the parked queue: use the store's
// OldestParked then. And it returns one instead of reading a queue that is known to have a delivery limit.
//
// b must have the consumer's settings. If another namespace or a shared queue parks for one of the queues, the function returns
// an error. If nothing parks for it, as with another client, it warns once through [slog.Default], and finds no message.
func OldestParked(b Parking, queues ...string) func(context.Context) (time.Time, bool, error) {
	return pruning.OldestParked(b, listForPruning, queues...)
}

func listForPruning(ctx context.Context, s broker.Sifter, p pruning.Place, depth broker.Depth, each func(*broker.Stored) error) error {
	read, err := List(ctx, s, Place{Queue: p.Queue, Of: p.Of, Strict: p.Strict}, ListOptions{Window: WindowOf(depth)}, each)
	if err == nil && read.Incomplete != "" {
		return fmt.Errorf("not all of %s was read: %s", p.Queue, read.Incomplete)
	}
	return err
}
