package rabbitmq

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
	keepKey bool // see [topology.Source.KeepKey]
}

func (l layout) returnPath() returnPath {
	return returnPath{names: l.names, queue: l.queue, keepKey: l.keepKey && !topology.ServerNamed(l.queue)}
}

// topology has the exchanges and bindings behind the delay queues.
func (p returnPath) topology() topology.Topology {
	return p.names.DeclaresWayBack(topology.Source{Queue: p.queue, KeepKey: p.keepKey})
}

func (p returnPath) delayQueue(delay time.Duration) string {
	if p.keepKey {
		return p.names.KeyedRung(p.queue, delay)
	}
	return p.names.Rung(p.queue, delay)
}

// toDelayQueue is the route of a copy that waits for delay.
func (p returnPath) toDelayQueue(delay time.Duration, originalKey string) (exchange, key string) {
	switch {
	case p.keepKey:
		return p.delayQueue(delay), p.key(originalKey)
	case topology.ServerNamed(p.queue):
		return p.names.SharedRung(delay), p.queue
	}
	return p.names.Exchange(), p.delayQueue(delay)
}

// exchange leads to the source at once.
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

// findReturnPath also keeps the key if only some other consumer of the queue has asked for that: an operator's URL may
// lack the setting. The broker logs the question, so it is asked only when a held message returns.
func (d *declarer) findReturnPath() (returnPath, error) {
	configured := d.returnPath()
	if configured.keepKey || topology.ServerNamed(d.queue) {
		return configured, nil
	}
	keyed := configured
	keyed.keepKey = true
	err := d.checkExchangeExists(keyed.exchange(), nil)
	if errors.Is(err, broker.ErrMissing) || errors.Is(err, broker.ErrPermission) { // grants from before the setting may not cover the question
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
