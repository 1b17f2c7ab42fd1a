// Package spellings loads the different names of each queue. On some brokers, such as SQS, a queue can be spelt in
// several ways. The monitoring server asks the broker, and keeps the answers in the failure store for code that cannot
// ask.
package spellings

import (
	"context"
	"errors"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

// Load returns the spellings of the queues on all brokers of a store.
func Load(ctx context.Context, store *failures.Store) (resolve.Table, error) {
	memos, err := store.Memos.List(ctx, storememo.QueueNames) // a memo is a small stored value, here one for each broker
	names := resolve.Table{}
	for _, m := range memos {
		err = errors.Join(err, names.Add(m.Key, m.Value))
	}
	return names, err
}
