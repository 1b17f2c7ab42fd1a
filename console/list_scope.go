package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
)

const temporaryCopy = "this copy"

// listScope returns what any list of the person's messages covers.
func (rc *requestContext) listScope(status *failures.Status) (s coverage.Scope) {
	banner := rc.copyBanner()
	if banner == nil {
		return rc.storeCoverage(status)
	}
	s.AddRead(temporaryCopy)
	s.AddGapIf(banner.Partial(), coverage.PartialCopy)
	return s
}

// Empty words the list if it has no messages.
func (l messageList) Empty() string { return wordEmptyList(l.Scope, l.Filter) }

// Empty words the list if it has no groups.
func (l groupList) Empty() string { return wordEmptyList(l.Scope, l.Filter) }

// wordEmptyList speaks only of parked messages in a temporary copy. It copies no holds, and failed messages may lie there.
func wordEmptyList(scope coverage.Scope, filter failures.Filter) string {
	if filter == "" && slices.Contains(scope.Read, temporaryCopy) {
		return scope.Empty(coverage.Parked)
	}
	return scope.Empty(coverage.Messages(filter != ""))
}
