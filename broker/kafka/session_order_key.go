package kafka

// This file decides by which key the session orders a record. A consumer with a key of its own (CallerOrders) needs the
// records as they arrive, and keeps the failed ones itself, which it can do only for a few. So if its key is just another
// name for the record's, the session does the work, as it would without that setting.
//
// The ledger always goes by the record's key. If it went by the consumer's function, a deploy that changed the function
// would make waiting records count as settled.

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

var _ optional.KeyOwner = (*session)(nil)

// OrderByNamedKey implements [optional.KeyOwner].
func (s *session) OrderByNamedKey(key optional.NamedKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.namedKey = key
}

// orderKey returns the key by which r waits for earlier records. It is empty if r has no key, if order is turned off,
// or if the consumer orders r by another key. The lock is held.
func (s *session) orderKey(r *kgo.Record, kind topicKind) string {
	key := originalKey(r, kind)
	isConsumersKey := s.namedKey == optional.OriginKey || s.namedKey == optional.OrderingKey && !hasOtherOrderingKey(r, key)
	if s.broker.conf.Unordered || s.sub.CallerOrders && !isConsumersKey {
		return ""
	}
	return string(key)
}

func hasOtherOrderingKey(r *kgo.Record, key []byte) bool {
	header, _ := lastHeader(r.Headers, broker.HeaderOrderingKey)
	return len(header) > 0 && string(header) != string(key) && string(header) != keyText(key)
}

// passingRecords remembers the records that have a key, but are not ordered by it. They can pass the waiting records of
// that key, and a tail that began before one would run it again. To bound the memory, many keys share each place.
type passingRecords map[uint16]int64

func (passing *passingRecords) add(e *entry) {
	if *passing == nil {
		*passing = passingRecords{}
	}
	(*passing)[passingPlace(e.tailHash())] = e.offset + 1
}

func passingPlace(hash uint64) uint16 { return uint16(hash % 4096) }

// precedeTail reports whether all such records of a key are below an offset.
func (passing passingRecords) precedeTail(hash uint64, from int64) bool {
	return passing[passingPlace(hash)] <= from
}
