package wait

import "time"

// Backoff doubles first n times, up to limit.
func Backoff(n int, first, limit time.Duration) time.Duration {
	for range n {
		if first >= limit/2 {
			return limit
		}
		first *= 2
	}
	return min(first, limit)
}
