package failures

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/expiry"
	"github.com/holdfast-mq/holdfast/triage"
)

// This section finds the stored messages that equal a delivery, and [Intake.keep] decides which to leave out.

// incomingMessage is a message on its way into the store.
type incomingMessage struct {
	*broker.Stored
	envelope []byte // all but the body, in its stored form
	digest   string // a hash that is the same for each delivery of this copy

	// dedupKey is stored in the indexed column mark, by which duplicates are looked up. It has the time of the failure
	// in seconds, followed by 31 bits of the digest. The time comes first, because with random keys PostgreSQL logs a
	// whole page for each message.
	dedupKey int64

	maybeStoredByPeer bool // another server may have stored it meanwhile: see [Intake.flagMaybeStoredByPeer]

	// inSecretQueue is true if it must be dropped, because the setting sensitive_keys names its queue by another
	// spelling: see [Intake.flagSecretsByQueueAlias].
	inSecretQueue bool
}

func newIncomingMessage(m *broker.Stored, envelope []byte) incomingMessage {
	h := sha256.New()
	h.Write(envelopeForDigest(m, envelope))
	h.Write(m.Message.Body)
	h.Write([]byte(m.Ref))
	digest := h.Sum(nil)[:16]
	dedupKey := triage.FailedAt(m).Unix()<<31 | int64(binary.BigEndian.Uint32(digest)>>1)
	return incomingMessage{Stored: m, envelope: envelope, digest: string(digest), dedupKey: dedupKey}
}

// envelopeForDigest returns the envelope without the queues that the driver has looked up through RabbitMQ's management
// API. That API may answer for one delivery and not for the next, so the digest must not depend on it.
func envelopeForDigest(m *broker.Stored, whole []byte) []byte {
	if len(expiry.Route(m.Native))+len(dlqformat.BoundQueues(m.Native)) == 0 {
		return whole
	}
	bare := *m
	bare.Native = dlqformat.WithBoundQueues(expiry.WithRoute(m.Native, nil), nil)
	return envelope.Append(nil, &bare)
}

// mayBeDuplicate reports whether the store may have seen this very copy. A message with a Ref, the broker's own name
// for the copy, is always looked up.
func (m incomingMessage) mayBeDuplicate() bool {
	return m.Redelivered || m.maybeStoredByPeer || m.Ref != ""
}

// hasID reports whether the message has failure headers or an id. Without either, two different messages may have the
// same bytes.
func (m incomingMessage) hasID() bool { return m.Capture != nil || m.Message.ID != "" }

// flagMaybeStoredByPeer flags messages that may be duplicates although the broker has not marked them as redelivered.
// While this server was frozen, the broker may have redelivered its batch to another server, which has stored it. Only
// messages without an id are flagged, because nothing else would show that those are duplicates.
//
// To find them, all servers keep the highest dedupKey of a redelivered message without an id in a counter. Keys grow
// with time, and no server has stored a redelivery with a higher key, so such a message needs no flag.
func (in Intake) flagMaybeStoredByPeer(t *tx, incoming []incomingMessage) {
	counter := fmt.Sprint("redelivered_", in.queueID)
	highest, hasHighest := t.Counters[counter]
	for i, m := range incoming {
		if m.hasID() {
			continue
		}
		incoming[i].maybeStoredByPeer = hasHighest && m.dedupKey <= highest
		if m.Redelivered && !incoming[i].maybeStoredByPeer {
			highest = m.dedupKey
			hasHighest = true
		}
	}
	stored, isStored := t.Counters[counter]
	isUpToDate := isStored && stored == highest
	if hasHighest && !isUpToDate {
		t.SetCounter(counter, highest)
	}
}

// findDuplicates looks up the messages that may be duplicates. The result has a key for each of their digests that the
// store has. The value counts only the stored messages with that digest which still wait for a person. One in another
// state may have been replayed, and an equal message may then be its new failure.
func (in Intake) findDuplicates(t *tx, incoming []incomingMessage) map[string]int {
	var dedupKeys []int64
	for _, m := range incoming {
		if m.mayBeDuplicate() {
			dedupKeys = append(dedupKeys, m.dedupKey)
		}
	}
	waitingByDigest := map[string]int{}
	if len(dedupKeys) > 0 {
		var digest []byte
		var waiting int
		// Each message counts 1, unless it has a state other than waiting. One that is not grouped yet has no state.
		t.Each(`SELECT digest, sum(1 - (SELECT count(*) FROM {states} s WHERE s.seq = m.seq AND s.state <> 'waiting'))
			FROM {messages} m WHERE mark = ANY($1) AND place = $2 GROUP BY digest`,
			sqlArgs{dedupKeys, in.queueID}, sqlArgs{&digest, &waiting}, func() { waitingByDigest[string(digest)] = waiting })
	}
	return waitingByDigest
}
