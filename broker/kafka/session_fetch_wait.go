package kafka

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// A fetch returns as soon as it has a record, but a resumed or new partition waits for the end of the one that is under way.
	fetchWait     = 200 * time.Millisecond
	longFetchWait = 1500 * time.Millisecond

	// shortFetchesFor outlasts the rounds of a rebalance.
	shortFetchesFor = 5 * time.Second
)

// fetchWaits lets fetches wait longer while no partition is about to join them. The client takes one wait for good, so its
// connections change that field of the request.
type fetchWaits struct {
	paused    atomic.Int64 // partitions
	changedAt atomic.Pointer[time.Time]
}

func (w *fetchWaits) noteChange() { w.changedAt.Store(new(time.Now())) }

func (w *fetchWaits) addPaused(n int64) {
	w.noteChange()
	w.paused.Add(n)
}

func (w *fetchWaits) mayBeLong() bool {
	if w.paused.Load() > 0 {
		return false
	}
	changedAt := w.changedAt.Load()
	return changedAt != nil && time.Since(*changedAt) > shortFetchesFor
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func (w *fetchWaits) around(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &longFetchConn{conn, w}, nil
	}
}

type longFetchConn struct {
	net.Conn
	waits *fetchWaits
}

func (c *longFetchConn) Write(request []byte) (int, error) {
	if at, found := findFetchWait(request); found && c.waits.mayBeLong() {
		request = slices.Clone(request)
		binary.BigEndian.PutUint32(request[at:], uint32(longFetchWait.Milliseconds()))
	}
	return c.Conn.Write(request)
}

// findFetchWait returns the place of fetchWait, if these bytes are one whole fetch that has it there.
func findFetchWait(request []byte) (at int, found bool) {
	const (
		keyAt, versionAt, clientIDLengthAt, clientIDAt = 4, 6, 12, 14
		firstWithTags, firstWithoutReplicaID           = 12, 15
	)
	order := binary.BigEndian
	if len(request) < clientIDAt || int(order.Uint32(request)) != len(request)-keyAt || kmsg.Key(order.Uint16(request[keyAt:])) != kmsg.Fetch {
		return 0, false
	}
	version := order.Uint16(request[versionAt:])
	at = clientIDAt + int(order.Uint16(request[clientIDLengthAt:]))
	if version >= firstWithTags {
		at++
	}
	if version < firstWithoutReplicaID {
		at += 4
	}
	return at, at+4 <= len(request) && int64(order.Uint32(request[at:])) == fetchWait.Milliseconds()
}
