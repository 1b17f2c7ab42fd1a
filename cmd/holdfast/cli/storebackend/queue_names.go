package storebackend

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/spellings"
)

// QueueNames returns the different spellings of each queue's name, which holdfast serve has looked up on the brokers
// and stored. It returns none for a console, which applies them itself.
func QueueNames(ctx context.Context, s Sources) (resolve.Table, error) {
	if local, isLocal := s.(localSources); isLocal {
		return spellings.Load(ctx, local.messages)
	}
	return nil, nil
}
