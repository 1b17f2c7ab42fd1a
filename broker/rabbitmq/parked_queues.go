package rabbitmq

// Parked messages lie in <queue>.parked or in one shared <namespace>.parked. Consumers may have used another namespace
// than this Broker.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/topology"
)

// FindParkedQueues returns the queues in which messages of queue may be parked, under any namespace that it can find.
// Holdfast checks them before it prunes an inbox, its record of processed messages. The result may be partial if there
// is an error.
func (b *Broker) FindParkedQueues(ctx context.Context, queue string) (optional.ParkedQueues, error) {
	found, err := optional.FindOwnParkedQueue(ctx, b, queue)
	if err != nil {
		return found, err
	}
	namespaces, err := b.listNamespaces(ctx)
	const perSource, shared = false, true
	candidates := []optional.OtherParkedQueue{{Name: namesOf(b.conf.Namespace).Parked(queue, perSource)}}
	for _, namespace := range namespaces {
		candidates = append(candidates, optional.OtherParkedQueue{Name: namesOf(namespace).Parked(queue, shared), Namespace: namespace, Shared: true})
	}
	own, _ := b.ParkedPlace(queue)
	for _, other := range candidates {
		if other.Name == own {
			continue
		}
		depth, failed := b.Depth(ctx, other.Name)
		if failed == nil {
			other.Empty = !other.Shared && b.isUnused(ctx, other.Name, depth)
			found.Others = append(found.Others, other)
		} else if !errors.Is(failed, broker.ErrMissing) {
			err = errors.Join(err, failed)
		}
	}
	return found, err
}

// isUnused reports whether a queue is empty and nothing takes messages from it: no consumer, and no failure store that
// moves them to a database.
func (b *Broker) isUnused(ctx context.Context, queue string, depth broker.Depth) bool {
	drained, err := b.Drained(ctx, queue)
	if err != nil || drained {
		return false
	}
	return depth.Empty() && depth.Consumers == 0
}

// listNamespaces returns the driver's own namespace, the default one, and any that the management API shows: AMQP
// cannot list queues. It recognises a namespace by its shared parked queue together with its queue for unrouted copies
// (Unrouted).
func (b *Broker) listNamespaces(ctx context.Context) (namespaces []string, err error) {
	namespaces = []string{b.conf.Namespace, DefaultNamespace}
	var queues []string
	if b.api != nil {
		queues, err = b.api.queueNames(ctx)
	}
	if err != nil { // drop the error's class: AMQP works, so this is no outage to wait for
		err = fmt.Errorf("rabbitmq: %w: a list of the queues: %s", broker.ErrUnsupported, err.Error())
	}
	for _, queue := range queues {
		if namespace, is := strings.CutSuffix(queue, topology.ParkedSuffix); is && slices.Contains(queues, namesOf(namespace).Unrouted()) {
			namespaces = append(namespaces, namespace)
		}
	}
	slices.Sort(namespaces)
	return slices.Compact(namespaces), err
}
