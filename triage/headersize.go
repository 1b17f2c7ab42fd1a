package triage

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// LargeHeadersWarning explains [LargeHeaders] to people.
const LargeHeadersWarning = queues.LargeHeadersText

// LargeHeaders reports whether a copy of m may lose a part of its headers on RabbitMQ, whose driver cuts headers that
// are too large. fresh says that the copy leaves out the headers that a failure has added, as in a replay. The sizes
// are estimated.
func LargeHeaders(m *broker.Message, fresh bool) bool {
	// These are below the driver's limits, because a copy gains headers.
	const mostBytes, mostHeaders = 114 << 10, 7950
	size := 0
	for name, v := range m.Headers {
		if !fresh || !broker.FailureFieldOf(m, name) {
			size += len(name) + valueSize(v)
		}
	}
	return size > mostBytes || len(m.Headers) > mostHeaders
}

// valueSize estimates the bytes that a header's value takes on the wire.
func valueSize(v any) int {
	size := 10 // about what AMQP needs for the value's type, and for a number or a length
	switch v := v.(type) {
	case string:
		return size + len(v)
	case []byte:
		return size + len(v)
	}
	switch v := typed.Plain(v).(type) {
	case map[string]any:
		for name, member := range v {
			size += len(name) + valueSize(member)
		}
	case []any:
		for _, item := range v {
			size += 1 + valueSize(item)
		}
	}
	return size
}
