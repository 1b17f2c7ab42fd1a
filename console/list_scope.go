package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
)

// An empty list must not pass for an all-clear if some failed messages could not be read. So a list of messages or
// of groups has a [coverage.Scope], which says what was read and what was not.

// temporaryCopy is how a scope names a store that only has copies of the messages on a broker.
const temporaryCopy = "this copy"

// listScope returns the part of the scope that is the same for every list of the user's messages.
func (rc *requestContext) listScope(status *failures.Status) (s coverage.Scope) {
	banner := rc.copyBanner() // nil unless the store is a temporary copy
	if banner == nil {
		return rc.storeCoverage(status)
	}
	s.AddRead(temporaryCopy)
	s.AddGapIf(banner.Partial(), coverage.PartialCopy)
	return s
}

// Empty returns the sentence for a list without messages.
func (l messageList) Empty() string { return emptyListText(l.Scope, l.Filter) }

// Empty returns the sentence for a list without groups.
func (l groupList) Empty() string { return emptyListText(l.Scope, l.Filter) }

// emptyListText says "no parked messages" instead of "no failed messages" for a temporary copy. Failed messages may
// also wait in hold queues, which such a copy does not read.
func emptyListText(scope coverage.Scope, filter failures.Filter) string {
	if filter == "" && slices.Contains(scope.Read, temporaryCopy) {
		return scope.Empty(coverage.Parked)
	}
	isFiltered := filter != ""
	return scope.Empty(coverage.Messages(isFiltered))
}
