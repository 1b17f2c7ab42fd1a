package broker

import "time"

// HeaderNotBefore carries [Capture].NotBefore.
//
// Deprecated: Use [HeaderWait].
const HeaderNotBefore = HeaderPrefix + "not-before"

// untilNotBefore is at most what the handler asked for, however far the writer's clock
// was ahead, and at most maxWait.
func (c *Capture) untilNotBefore() time.Duration {
	if c.NotBefore.IsZero() {
		return 0
	}
	left := max(min(time.Until(c.NotBefore), c.NotBefore.Sub(c.FailedAt), maxWait), 0)
	return (left + time.Millisecond - 1).Truncate(time.Millisecond) // HeaderWait would round down
}
