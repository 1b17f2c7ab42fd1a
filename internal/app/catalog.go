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

// NewCatalog returns the catalog of the broker at url. It uses topology only for a RabbitMQ.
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

func (b *ServedBroker) catalog(opened Broker, timeout time.Duration) *queues.Catalog {
	c := NewCatalog(opened, b.Config.URL, func(ctx context.Context) ([]queues.FailureQueue, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return ListRabbitMQ(ctx, opened, b.Management, VHostOf(b.Config.URL), b.Config.Namespace)
	})
	c.Broker = b.Name
	return c
}

// HasFailureRecord reports whether Holdfast, the broker or a library has recorded that m failed in another queue. A message
// that has failed in its present queue is a retry.
func HasFailureRecord(m *broker.Stored) bool {
	if m.Capture != nil && m.Capture.Reason != "" || m.Message.Headers[broker.HeaderImported] != nil {
		return true
	}
	if source := triage.Source(m); source != "" {
		return source != m.Queue
	}
	l := dlqformat.DeadLetter{Queue: m.Queue, Headers: m.Message.Headers, Body: m.Message.Body}
	claim := dlqformat.Origin(l)
	return claim.Queue != m.Queue && (m.DeadLettered != "" || claim.Moved || dlqformat.Read(l).Error != "")
}

// BrokerIDOf identifies the broker of a URL, whatever its user and its parameters are.
func BrokerIDOf(at string) queues.BrokerID {
	if at == "" {
		return ""
	}
	if a, _ := amqpurl.Parse(at); a.Hosts != nil { // the driver reports a wrong parameter
		return queues.NewBrokerID("amqp "+a.VHost, a.Hosts)
	}
	scheme, rest, _ := strings.Cut(at, ":")
	place, _, _ := strings.Cut(rest, "?")
	switch scheme {
	case "embedded":
		folder, _ := filepath.Abs(place) // opening it reports the error
		return queues.NewBrokerID("nats", []string{folder})
	case "sqs", "gcppubsub":
		return queues.NewBrokerID(scheme, []string{place})
	case "tls":
		scheme = "nats"
	}
	var hosts []string
	list, _ := address.ParseList(at) // the driver reports the error
	for _, u := range list {
		hosts = append(hosts, u.Host)
	}
	return queues.NewBrokerID(scheme, hosts)
}

// hostOf tells people which broker a URL leads to. It has no login and no parameters.
func hostOf(at string) string {
	if a, _ := amqpurl.Parse(at); len(a.Hosts) > 0 { // the driver reports a wrong parameter
		return strings.TrimSuffix(a.Hosts[0]+"/"+strings.TrimPrefix(a.VHost, "/"), "/")
	}
	if schemeOf(at) == "embedded" {
		return "the embedded broker"
	}
	list, _ := address.ParseList(at) // the driver reports the error
	if len(list) == 0 {
		return ""
	}
	if u := list[0]; u.Scheme == "sqs" || u.Scheme == "gcppubsub" {
		return strings.TrimSpace(u.Scheme + " " + u.Host)
	}
	return list[0].Host
}
