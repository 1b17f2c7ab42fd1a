package holdfast

import "github.com/holdfast-mq/holdfast/internal/driver/orderingkey"

// ByOrderingKey returns the message's OrderingKey, as a producer or the outbox has set it. Use it as
// [ConsumerConfig].OrderBy, on any broker.
func ByOrderingKey(m *Message) string { return orderingkey.Of(m) }
