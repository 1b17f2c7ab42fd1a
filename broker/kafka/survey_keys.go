package kafka

// While a failed record waits in place, the group's offset stands still, and the later records of its key pile up. That
// is no backlog, and no stuck partition: the consumer keeps them back on purpose. This file tells those records from the
// ones that really wait, for [Broker.Totals] and [Broker.Survey]. It also finds the partitions that they have stopped.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// overdueAfter is how long after the end of its wait a failed record still excuses the later ones of its key. If
	// nobody has tried it by then, they wait for a consumer, like any backlog.
	overdueAfter = time.Minute

	// maxKeyScan is the bytes that are read beyond a ledger's end. An owner buffers no more, and then makes tails.
	maxKeyScan = sourceBuffer
)

// blockedKeys describes the failed records that wait in place in one partition, and what waits behind them.
type blockedKeys struct {
	failed    map[int64]bool  // by offset; false if the record is overdue
	hashes    map[uint64]bool // of the keys of those that are not
	first     int64           // the lowest offset of those
	firstKept int64           // the same for those that wait in a member, whose keys only that member knows
	delivered int             // how many of the failed records, and of those behind them, are with a member

	behind int64 // the records that wait for a failed one
	end    int64 // the offsets from the ledger's end up to this one have only such records
	isFull bool  // the commit has no room for the next record
}

// keyBacklog is a group's backlog without the records that wait behind a blocked key.
type keyBacklog struct {
	*backlog
	blocked map[partitionID]blockedKeys

	// denied says why this user cannot tell those records from others. They then count as waiting.
	denied error
}

// setAsideBlocked takes the records that wait behind a blocked key out of q.logs.
func (b *Broker) setAsideBlocked(ctx context.Context, q *backlog) (*keyBacklog, error) {
	k := &keyBacklog{backlog: q, blocked: map[partitionID]blockedKeys{}}
	failed, err := b.failedOf(ctx, q)
	if err = k.unlessDenied(err); err != nil || len(failed) == 0 {
		return k, err
	}
	for _, p := range q.logs {
		keys := newBlockedKeys(p, failed, q.consumers > 0, time.Now())
		if len(keys.failed) == 0 {
			continue
		}
		used := keys.passLedger(p)
		if err := k.unlessDenied(keys.passLogEnd(ctx, b.logs, p, used)); err != nil {
			return k, err
		}
		p.gone = keys.gone(p, func(o openRecord) bool {
			_, hasFailed := keys.failed[o.offset]
			return !hasFailed && (o.deliveries == 0 || q.consumers == 0)
		})
		k.blocked[partitionID{p.topic, p.partition}] = keys
	}
	return k, nil
}

func (k *keyBacklog) unlessDenied(err error) error {
	if errors.Is(err, broker.ErrPermission) {
		k.denied = err
		return nil
	}
	return err
}

// failedOf returns the records that wait in place for a group, or are being tried again.
func (b *Broker) failedOf(ctx context.Context, q *backlog) ([]waitingInPlace, error) {
	mayHaveFailed := func(p *partitionLog) bool {
		return p.kind == appTopic && slices.ContainsFunc(p.ledger.open, func(o openRecord) bool { return o.delivered })
	}
	if len(q.failedInPlace) > 0 || !slices.ContainsFunc(q.logs, mayHaveFailed) {
		return q.failedInPlace, nil
	}
	return b.findInPlace(ctx, b.names.topic(q.group.source, holdTopic))
}

func (k *keyBacklog) of(p *partitionLog) blockedKeys {
	return k.blocked[partitionID{p.topic, p.partition}]
}

// totals counts the failed records that wait in place, and those behind them. It also counts the other records that
// members are working on.
func (k *keyBacklog) totals() (failed, behind, unsettled int64) {
	unsettled = int64(k.unsettled)
	for _, keys := range k.blocked {
		failed += int64(len(keys.failed))
		behind += keys.behind
		unsettled -= int64(keys.delivered)
	}
	return failed, behind, unsettled
}

// newBlockedKeys picks the failed records of p.
func newBlockedKeys(p *partitionLog, failed []waitingInPlace, hasMembers bool, now time.Time) blockedKeys {
	keys := blockedKeys{failed: map[int64]bool{}, hashes: map[uint64]bool{}, first: p.ledger.next, firstKept: p.ledger.next}
	for _, w := range failed {
		o, isOpen := p.ledger.find(w.offset)
		if w.partitionID != (partitionID{p.topic, p.partition}) || !isOpen {
			continue
		}
		isDelivered := hasMembers && o.deliveries > 0
		if isDelivered {
			keys.delivered++
		}
		isRunning := isDelivered && !w.isKept
		inTime := isRunning || now.Sub(w.due) < overdueAfter
		keys.failed[w.offset] = inTime
		switch {
		case inTime && w.isKept && isDelivered:
			keys.firstKept = min(keys.firstKept, w.offset)
		case inTime && !w.isKept:
			keys.hashes[keyHash(keyBytes(w.capture.Origin.Key))] = true
			keys.first = min(keys.first, w.offset)
		}
	}
	return keys
}

// isBehind reports whether an open record waits for a failed one. The ledger does not have its key. But an owner passes
// over a record only because of its key, so this is wrong only about a slow key beside a failed one. Behind a record that
// waits in a member, the others wait there too, and cannot be told from the few that are running.
func (keys *blockedKeys) isBehind(o openRecord) bool {
	switch _, hasFailed := keys.failed[o.offset]; {
	case hasFailed || len(keys.failed) == 0:
		return false
	case o.deliveries > 0:
		return o.offset > keys.firstKept
	}
	return o.offset > keys.first
}

// passLedger counts the records that the ledger has behind a blocked key, and takes their tails out of p. It returns
// how many bytes of the commit the blocked keys take.
func (keys *blockedKeys) passLedger(p *partitionLog) (used int) {
	taken := ledger{next: p.ledger.next, uncounted: p.ledger.uncounted}
	for _, o := range p.ledger.open {
		if keys.isBehind(o) {
			keys.behind++
			keys.delivered += min(o.deliveries, 1)
		}
		if keys.failed[o.offset] || keys.isBehind(o) {
			taken.open = append(taken.open, o)
		}
	}
	var others []keyTail // of keys that are only slow, or free again
	for _, t := range p.ledger.tails {
		if keys.hashes[t.hash] {
			taken.tails = append(taken.tails, t)
		} else {
			others = append(others, t)
		}
	}
	keys.behind += taken.countInTails()
	p.ledger.tails, p.ledger.uncounted = others, 0
	if in := p.ledger.inCommit; in != nil {
		taken.open = slices.DeleteFunc(taken.open, func(o openRecord) bool { return in.settled(o.offset) })
		taken.tails = slices.DeleteFunc(slices.Clone(in.tails), func(t keyTail) bool { return !keys.hashes[t.hash] })
	}
	return taken.maxSize()
}

// passLogEnd counts the records of blocked keys that follow the ledger's end. An owner lists them only when it goes on
// to a record of another key. used is the result of passLedger.
func (keys *blockedKeys) passLogEnd(ctx context.Context, logs logReader, p *partitionLog, used int) error {
	keys.end = max(p.ledger.next, p.from)
	if len(keys.hashes) == 0 {
		return nil
	}
	rest := *p
	rest.gone, rest.ledger = offsetSet{{0, keys.end}}, ledger{}
	room := ledgerRoom(maxMetadata)
	if p.ledger.inCommit != nil {
		room = pagedClaimRoom(maxMetadata)
	}
	full := room - room/8 // an owner keeps some room for its tails, and for the records that run
	read := 0
	for r, err := range logs.waitingIn(ctx, &rest) {
		if err != nil {
			keys.isFull = used > full
			return err
		}
		if read += recordSize(r.Record); !keys.hashes[keyHash(r.Key)] || used > room || read > maxKeyScan {
			keys.isFull = used > full
			return nil
		}
		used += openRecord{offset: r.Offset}.maxSize(keys.end)
		keys.behind++
		keys.end = r.Offset + 1
	}
	keys.end = p.to
	return nil
}

// gone returns the offsets of p that the group has passed, except the open records that wanted accepts and that wait
// for no failed one.
func (keys *blockedKeys) gone(p *partitionLog, wanted func(openRecord) bool) (gone offsetSet) {
	from := int64(0)
	for _, o := range p.ledger.open {
		if wanted(o) && !keys.isBehind(o) {
			gone.add(from, o.offset)
			from = o.offset + 1
		}
	}
	gone.add(from, max(p.ledger.next, keys.end))
	return gone
}

// unfinished returns p with the records that a member is working on, or should be.
func (k *keyBacklog) unfinished(p *partitionLog) *partitionLog {
	keys, all := k.of(p), *p
	all.gone = keys.gone(p, func(o openRecord) bool { return !keys.failed[o.offset] })
	return &all
}
