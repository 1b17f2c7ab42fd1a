package outbox

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/store"
)

// laneOf puts all rows of one ordering key into one lane, and spreads those without a key by their id. Existing rows rely
// on it: it must never change. It is 32-bit FNV-1a.
func laneOf(orderingKey, id string) int {
	text := cmp.Or(orderingKey, id)
	hash := uint32(2166136261)
	for i := range len(text) {
		hash = (hash ^ uint32(text[i])) * 16777619
	}
	return int(hash % store.Lanes)
}
