package rabbitmq

// The copy of a failed message waits in a delay queue or the hold queue, and then returns to its source. By default it
// comes through a direct exchange, with the source's name as its routing key. With keep_routing_key it has its original
// key, and needs fanout exchanges of its own, the keyed path.

import (
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/topology"
)

// returnPath says where to publish the copies that come back to one source.
type returnPath struct {
	names   names
	queue   string
	keepKey bool // use the keyed path
}

func (l layout) returnPath() returnPath {
	return returnPath{names: l.names, queue: l.queue, keepKey: l.keepKey && !topology.ServerNamed(l.queue)}
}

// topology returns the exchanges and bindings that lead from the delay queues back to the source.
func (p returnPath) topology() topology.Topology {
	return p.names.DeclaresWayBack(topology.Source{Queue: p.queue, KeepKey: p.keepKey})
}

func (p returnPath) delayQueue(delay time.Duration) string {
	if p.keepKey {
		return p.names.KeyedRung(p.queue, delay)
	}
	return p.names.Rung(p.queue, delay)
}

// toDelayQueue returns where to publish a copy that is to wait for delay.
func (p returnPath) toDelayQueue(delay time.Duration, originalKey string) (exchange, key string) {
	switch {
	case p.keepKey: // a fanout exchange with the delay queue's name
		return p.delayQueue(delay), p.key(originalKey)
	case topology.ServerNamed(p.queue): // such sources share one delay queue (a rung) for each delay
		return p.names.SharedRung(delay), p.queue
	}
	return p.names.Exchange(), p.delayQueue(delay)
}

// exchange returns the exchange that leads to the source without a delay.
func (p returnPath) exchange() string {
	if p.keepKey {
		return p.names.KeyedReturn(p.queue)
	}
	return p.names.Return()
}

// key is the routing key with which a copy returns. originalKey may come from a header, and be too long for a key.
func (p returnPath) key(originalKey string) string {
	if p.keepKey && len(originalKey) <= wire.MaxShortString {
		return originalKey
	}
	return p.queue
}

// findReturnPath returns the keyed path if that is configured, or if its exchange exists because another consumer uses
// it: an operator's URL may lack the setting. In that case it also declares the path, and checks that we may publish
// there. The broker logs each request for a missing exchange, so call it only when a copy must return.
func (d *declarer) findReturnPath() (returnPath, error) {
	configured := d.returnPath()
	if configured.keepKey || topology.ServerNamed(d.queue) {
		return configured, nil
	}
	keyed := configured
	keyed.keepKey = true
	err := d.checkExchangeExists(keyed.exchange(), nil)
	if errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrPermission) {
		// A user who never had the setting may not be allowed to ask.
		return configured, nil
	}
	if err != nil {
		return keyed, err
	}
	if err := d.declareTopology(keyed.topology()); err != nil {
		return keyed, err
	}
	return keyed, d.mayPublish(keyed.exchange())
}
