package triage

import (
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// Death is one entry in RabbitMQ's own dead-letter record (x-death). The broker has moved the message out
// of Queue Count times, the first time at Time.
type Death struct {
	Queue    string    `json:"queue"`
	Reason   string    `json:"reason"`
	Exchange string    `json:"exchange"`
	Keys     []string  `json:"keys,omitempty"`
	Count    int64     `json:"count"`
	Time     time.Time `json:"time,omitzero"`
}

// Deaths reads the broker's dead-letter record, latest entry first. It leaves out
// entries that it cannot read. The record may be forged or damaged: show it to people,
// but do not trust it without other evidence.
func Deaths(m *broker.Stored) []Death {
	list, _ := typed.Plain(m.Message.Headers["x-death"]).([]any)
	var deaths []Death
	for _, entry := range list {
		table, ok := typed.Plain(entry).(map[string]any)
		if !ok {
			continue
		}
		d := Death{
			Queue:    textOf(table["queue"]),
			Reason:   textOf(table["reason"]),
			Exchange: textOf(table["exchange"]),
		}
		d.Count, _ = integerOf(table["count"])
		d.Time, _ = table["time"].(time.Time)
		d.Time = jsonSafeTime(d.Time)
		keys, _ := typed.Plain(table["routing-keys"]).([]any)
		for _, k := range keys {
			d.Keys = append(d.Keys, textOf(k))
		}
		deaths = append(deaths, d)
	}
	return deaths
}

// extraRoutingKeys returns the routing keys that m had besides its first. A producer gives those in the headers CC and
// BCC, and RabbitMQ lists them in x-death when it dead-letters m from queue. They may be forged, so use them only to
// refuse a message.
func extraRoutingKeys(m *broker.Stored, queue string) (keys []string) {
	for _, header := range []string{"CC", "BCC"} {
		list, _ := typed.Plain(m.Message.Headers[header]).([]any)
		for _, key := range list {
			keys = append(keys, textOf(key))
		}
	}
	for _, d := range Deaths(m) {
		if d.Queue == queue && len(d.Keys) > 1 {
			keys = append(keys, d.Keys[1:]...)
		}
	}
	return keys
}

// countRejections counts how often the consumers of queue have rejected a message. These are its
// attempts, if no library has counted them.
func countRejections(deaths []Death, queue string) int {
	for _, d := range deaths {
		if d.Queue == queue && d.Reason == "rejected" {
			return int(min(max(d.Count, 0), math.MaxInt32))
		}
	}
	return 0
}
