package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
)

// listScope returns what any list of the person's messages covers.
func (rc *requestContext) listScope(status *failures.Status) (s coverage.Scope) {
	banner := rc.copyBanner()
	if banner == nil {
		return coverage.OfStore(status, rc.scoped.Whole())
	}
	s.AddRead("this copy")
	s.AddGapIf(banner.Partial(), coverage.PartialCopy)
	return s
}

// Empty words the list if it has no messages.
func (l messageList) Empty() string { return l.Scope.Empty(coverage.Messages(l.Filter != "")) }

// Empty words the list if it has no groups.
func (l groupList) Empty() string { return l.Scope.Empty(coverage.Messages(l.Filter != "")) }
