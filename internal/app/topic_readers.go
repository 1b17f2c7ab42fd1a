package app

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// WithReaders replaces each live topic or stream among names by the queues that read it. People often know only the topic.
func WithReaders(ctx context.Context, b Broker, names []string) (all []string, err error) {
	lister, lists := b.(optional.SourceLister)
	if _, hasLogs := b.(queues.BacklogDescriber); !lists || !hasLogs {
		return names, nil
	}
	for _, name := range names {
		var readers []string
		if !strings.Contains(name, "/") && !queuename.ForFailures(name) {
			sources, unread := lister.Sources(ctx)
			err = errors.Join(err, unread)
			readers = slices.DeleteFunc(sources, func(queue string) bool { return !strings.HasPrefix(queue, name+"/") })
		}
		if len(readers) == 0 {
			readers = []string{name}
		}
		all = append(all, readers...)
	}
	return all, err
}
