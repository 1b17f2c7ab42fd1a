package kafka

// Most records travel in batches, and the client keeps those in order. But two kinds must be sent alone, by another
// client: a record that is too large for a batch, and the records of a batch that its topic has refused for its size.
// This section keeps such a record in its place among the other records of its key.

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// batchHeaderRoom is the bytes that a batch needs beside its records, rounded up.
const batchHeaderRoom = 100

// keyOrder makes a record that is sent alone wait for the earlier records of its key, and makes the later ones wait
// for it. Records with other keys do not wait.
//
// It learns of a refusal from the client's callback. So a record that reaches the client in the moment between a
// refusal and that callback can still overtake the refused ones. A topic only refuses a batch if its limit is lower
// than [batchLimits] knows.
type keyOrder struct {
	batchLimit  func(topic string) int32
	sendBatched func(outgoingRecord) // must lead to a call of answered or refused
	sendAlone   func(outgoingRecord) // returns once the record has its outcome

	mu   sync.Mutex
	keys map[topicKey]*keyRecords // only the keys that have records without an outcome
}

// topicKey names the records that must stay in order. Records without a key share the empty one.
type topicKey struct {
	topic     string
	partition int32
	key       string
}

// topicKeyOf treats all records that name the same partition as one key. Their own keys do not show which of them
// belong together, because each record in Holdfast's own topics has a random key.
func topicKeyOf(r *kgo.Record) topicKey {
	if r.Partition != partitionByKey {
		return topicKey{topic: r.Topic, partition: r.Partition}
	}
	return topicKey{topic: r.Topic, partition: partitionByKey, key: string(r.Key)}
}

func (o *keyOrder) needsOwnBatch(r *kgo.Record) bool {
	return recordSize(r)+batchHeaderRoom > int(o.batchLimit(r.Topic))
}

// keyRecords are the records of one key that have no outcome yet.
type keyRecords struct {
	inBatches int              // how many the batching client has
	refused   []outgoingRecord // to be sent again, alone; they are older than those that wait
	waiting   []outgoingRecord // not sent yet
	sending   bool             // whether sendBacklog is running
}

func (k *keyRecords) hasBacklog() bool { return len(k.refused) > 0 || len(k.waiting) > 0 }

// holdBack reports whether out cannot join a batch now, in which case keyOrder sends it later. Otherwise the caller
// must give out to the batching client, and then call answered or refused.
func (o *keyOrder) holdBack(out outgoingRecord) bool {
	key := topicKeyOf(out.record)
	o.mu.Lock()
	defer o.mu.Unlock()
	records := o.keys[key]
	if records == nil {
		records = &keyRecords{}
		o.keys[key] = records
	}
	if !records.sending && !records.hasBacklog() && !o.needsOwnBatch(out.record) {
		records.inBatches++
		return false
	}
	records.waiting = append(records.waiting, out)
	o.continueLocked(key, records)
	return true
}

// answered notes that the batching client has an outcome for out.
func (o *keyOrder) answered(out outgoingRecord) {
	key := topicKeyOf(out.record)
	o.mu.Lock()
	defer o.mu.Unlock()
	records := o.keys[key]
	records.inBatches--
	o.continueLocked(key, records)
}

// refused notes that the batch of out was too large, so that out is sent again alone. The client reports the records
// of a partition in their order.
func (o *keyOrder) refused(out outgoingRecord) {
	key := topicKeyOf(out.record)
	o.mu.Lock()
	defer o.mu.Unlock()
	records := o.keys[key]
	records.inBatches--
	records.refused = append(records.refused, out)
	o.continueLocked(key, records)
}

// continueLocked starts on a key's backlog once none of its records is under way. It forgets a key that has none left.
func (o *keyOrder) continueLocked(key topicKey, records *keyRecords) {
	if records.sending || records.inBatches > 0 {
		return
	}
	if !records.hasBacklog() {
		delete(o.keys, key)
		return
	}
	records.sending = true
	go o.sendBacklog(key, records)
}

// sendBacklog sends the records of a key in order, until none is left, or the next must wait for an answer.
func (o *keyOrder) sendBacklog(key topicKey, records *keyRecords) {
	for {
		out, send := o.takeNext(key, records)
		if send == nil {
			return
		}
		send(out)
	}
}

// takeNext returns the oldest record of the backlog, with the function that sends it. That is nil if nothing can be
// sent now. The last answer of the batching client then starts sendBacklog again, if there is a need.
func (o *keyOrder) takeNext(key topicKey, records *keyRecords) (outgoingRecord, func(outgoingRecord)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	nextFitsBatch := len(records.refused) == 0 && len(records.waiting) > 0 && !o.needsOwnBatch(records.waiting[0].record)
	switch {
	case nextFitsBatch:
		records.inBatches++
		return takeFirst(&records.waiting), o.sendBatched
	case records.inBatches > 0, !records.hasBacklog():
		records.sending = false
		o.continueLocked(key, records)
		return outgoingRecord{}, nil
	case len(records.refused) > 0:
		return takeFirst(&records.refused), o.sendAlone
	default:
		return takeFirst(&records.waiting), o.sendAlone
	}
}

func takeFirst(list *[]outgoingRecord) outgoingRecord {
	first := (*list)[0]
	(*list)[0] = outgoingRecord{} // so that the list does not keep a large body in memory
	*list = (*list)[1:]
	return first
}
