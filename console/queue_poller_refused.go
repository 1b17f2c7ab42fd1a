package console

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
)

func (p *queuePoller) refusedFinder(brokerName string) *refused.Finder {
	finder, _ := p.refusedFinders.LoadOrStore(brokerName, new(refused.Finder))
	return finder.(*refused.Finder)
}

// listedQueues returns the names that RabbitMQ's management API has last given.
func (b *Broker) listedQueues() (names []string) {
	if b.Look == nil {
		return nil
	}
	look := b.Look()
	if look.Facts == nil || look.Facts.RabbitMQ == nil {
		return nil
	}
	for i := range look.Facts.RabbitMQ.Queues {
		if q := &look.Facts.RabbitMQ.Queues[i]; q.VHost == look.VHost {
			names = append(names, q.Name)
		}
	}
	return names
}

func (h *holdStatus) addRefused(found refused.Found, err error, errorLine func(*broker.Stored) string) {
	h.Refused = found.Messages
	h.isGuess = h.Held == 0 && found.IsGuess()
	h.Held += found.Messages
	h.counted = err == nil || h.Held > 0
	if m := found.Example; m != nil && h.Error == "" {
		h.Error = short(512, errorLine(m))
		h.Since = m.Capture.RefusedSince
	}
}

// Resumable is how many are in the hold queue.
func (h holdStatus) Resumable() int64 { return h.Held - h.Refused }
