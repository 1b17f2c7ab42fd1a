package app

import (
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewCatalog returns the catalog of the broker at url, which finds the queues that hold failed messages. RabbitMQ's
// driver cannot list its queues, so there the catalog calls topology for the list. For other brokers, topology is
// ignored.
func NewCatalog(b Broker, url string, topology func(context.Context) ([]queues.FailureQueue, error)) *queues.Catalog {
	c := &queues.Catalog{
		Driver:     b,
		CostlyList: strings.HasPrefix(url, "sqs:") || strings.HasPrefix(url, "gcppubsub:"),
		Read:       func(m *broker.Stored) (bool, string) { return HasFailureRecord(m), triage.Source(m) },
	}
	if VHostOf(url) != "" {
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
	if m.Capture != nil && m.Capture.Reason != "" || m.Message.Headers[broker.HeaderImported] != nil {
		return true
	}
	if source := triage.Source(m); source != "" {
		return source != m.Queue
	}
	letter := dlqformat.DeadLetter{Queue: m.Queue, Headers: m.Message.Headers, Body: m.Message.Body}
	claim := dlqformat.Origin(letter)
	return claim.Queue != m.Queue && (m.DeadLettered != "" || claim.Moved || dlqformat.Read(letter).Error != "")
}

// BrokerIDOf identifies the broker of a URL, whatever its user and its parameters are.
func BrokerIDOf(url string) queues.BrokerID {
	if url == "" {
		return ""
	}
	if amqp, _ := amqpurl.Parse(url); amqp.Hosts != nil { // the driver reports a wrong parameter
		return queues.NewBrokerID("amqp "+amqp.VHost, amqp.Hosts)
	}
	scheme, rest, _ := strings.Cut(url, ":")
	location, _, _ := strings.Cut(rest, "?")
	switch scheme {
	case "embedded":
		folder, _ := filepath.Abs(location) // opening it reports the error
		return queues.NewBrokerID("nats", []string{folder})
	case "sqs", "gcppubsub":
		return queues.NewBrokerID(scheme, []string{location})
	case "tls":
		scheme = "nats"
	}
	var hosts []string
	list, _ := address.ParseList(url) // the driver reports the error
	for _, u := range list {
		hosts = append(hosts, u.Host)
	}
	return queues.NewBrokerID(scheme, hosts)
}

// hostOf names the broker of a URL for people, without the login and the parameters.
func hostOf(url string) string {
	if amqp, _ := amqpurl.Parse(url); len(amqp.Hosts) > 0 { // the driver reports a wrong parameter
		return strings.TrimSuffix(amqp.Hosts[0]+"/"+strings.TrimPrefix(amqp.VHost, "/"), "/")
	}
	if schemeOf(url) == "embedded" {
		return "the embedded broker"
	}
	list, _ := address.ParseList(url) // the driver reports the error
	if len(list) == 0 {
		return ""
	}
	if u := list[0]; u.Scheme == "sqs" || u.Scheme == "gcppubsub" {
		return strings.TrimSpace(u.Scheme + " " + u.Host)
	}
	return list[0].Host
}
