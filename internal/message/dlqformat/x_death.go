package dlqformat

import (
	"slices"
	"strings"
)

// isDeathHeader reports whether RabbitMQ adds this header when it dead-letters a message.
func isDeathHeader(name string) bool {
	return name == "x-death" || strings.HasPrefix(name, "x-first-death-") || strings.HasPrefix(name, "x-last-death-")
}

// lastDeath returns the latest entry of x-death, or nil. RabbitMQ puts that entry first.
func lastDeath(h table) table {
	if deaths, _ := h["x-death"].([]any); len(deaths) > 0 {
		return tableOf(deaths[0])
	}
	return nil
}

// WasDelayed reports whether x-death shows that a message has expired in a queue, as it does in a retry loop with a
// delay queue.
func WasDelayed(headers map[string]any) bool {
	deaths, _ := headers["x-death"].([]any)
	return slices.ContainsFunc(deaths, func(d any) bool { return tableOf(d).text("reason") == "expired" })
}
