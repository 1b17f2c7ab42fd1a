package app

import (
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// These functions decide whether serve has lost a whole broker, after a poll by its [queueWatch].

// isUnreachable reports whether serve has lost sight of the broker. That takes two things: none of its work queues in
// polled has a number, and something shows that the broker or the login fails.
func (w *queueWatch) isUnreachable(polled []incident.Queue) bool {
	answered := slices.ContainsFunc(polled, func(q incident.Queue) bool {
		return q.Broker == w.Name && q.Ready != incident.Unknown && !q.KeepsDeadLetters
	})
	if answered {
		return false
	}
	if w.connectionLost || w.cannotListQueues() {
		return true
	}
	refused := slices.ContainsFunc(polled, func(q incident.Queue) bool { return q.Broker == w.Name && q.Trouble == incident.Refused })
	return w.onlyWatches && refused
}

// cannotListQueues reports whether a serve that only watches has failed to list the broker's queues. Other serves
// notice a lost broker when they fail to take messages from it, but this one takes none.
func (w *queueWatch) cannotListQueues() bool {
	look := w.Look()
	polledWithoutAPI := look.Facts != nil && look.Facts.RabbitMQ == nil
	managementAPIFails := look.VHost != "" && (look.Err != nil || polledWithoutAPI)
	listFails := w.names.err != nil || managementAPIFails
	return w.onlyWatches && listFails
}

// cannotConnect reports whether one of the server's tasks, such as a drain, cannot connect or log in to the broker.
func cannotConnect(server *failures.Server, brokerName string) bool {
	return slices.ContainsFunc(server.TaskErrors(), func(t failures.TaskError) bool {
		return t.Broker == brokerName && (errors.Is(t.Err, broker.ErrUnreachable) || errors.Is(t.Err, broker.ErrCredentials))
	})
}
