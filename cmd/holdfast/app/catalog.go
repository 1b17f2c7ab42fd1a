package app

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewCatalog returns the catalog of the broker at url, which finds the queues that hold failed messages. RabbitMQ's
// driver cannot list its queues, so there the catalog calls topology for the list. For other brokers, topology is
// ignored.
func NewCatalog(b Broker, url string, topology func(context.Context) ([]queues.FailureQueue, error)) *queues.Catalog {
	c := &queues.Catalog{
		Driver: b,
		Read:   func(m *broker.Stored) (bool, string) { return HasFailureRecord(m), triage.Source(m) }, // has it failed, and where
	}
	if TraitsOf(url).ManagementAPI {
		c.Topology = topology
	}
	return c
}

// catalog returns a new catalog of the broker. timeout bounds the listing by RabbitMQ's management API.
func (b *ServedBroker) catalog(opened Broker, timeout time.Duration) *queues.Catalog {
	c := NewCatalog(opened, b.Config.URL, func(ctx context.Context) ([]queues.FailureQueue, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return ListRabbitMQ(ctx, opened, b.Management, VHostOf(b.Config.URL), b.Config.Namespace)
	})
	c.Broker = b.Name
	return c
}

// HasFailureRecord reports whether Holdfast, the broker or another library has recorded in m that it failed in another
// queue. That tells a dead letter from live work. A message that has failed in its present queue is a retry, and so
// still live work.
func HasFailureRecord(m *broker.Stored) bool {
	wasParked := m.Capture != nil && m.Capture.Reason != ""           // Capture has Holdfast's failure headers
	if wasParked || m.Message.Headers[broker.HeaderImported] != nil { // it was put back from outside the broker, as from a file
		return true
	}
	if source := triage.Source(m); source != "" {
		return source != m.Queue
	}
	letter := dlqformat.DeadLetter{Queue: m.Queue, Headers: m.Message.Headers, Body: m.Message.Body, Custom: m.Message.Formats.Custom()}
	claim := dlqformat.Origin(letter) // where another library says that m has failed
	if claim.Queue == m.Queue {
		return false
	}
	wasMovedHere := m.DeadLettered != "" || claim.Moved // by the broker, or by a library
	return wasMovedHere || dlqformat.Read(letter).Error != ""
}
