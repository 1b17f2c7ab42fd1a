package optional

import "github.com/holdfast-mq/holdfast/broker"

// Filterer is a driver whose consumers select their messages themselves.
type Filterer interface {
	// SetFilter makes later sessions of queue deliver only what the bindings of d match. It does not ask the broker.
	SetFilter(queue string, d broker.Declaration) error
}
