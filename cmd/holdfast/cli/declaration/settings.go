// Package declaration turns --declare and its related flags into the description of a queue or an exchange to create.
// The same options are also settings of a queue, and fields of a message that a worker publishes. Start with
// [Settings].
package declaration

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/broker"
)

// Settings describe a queue with its bindings, or an exchange. [Settings.Add] explains the fields.
type Settings struct {
	NewQueue

	Declare           bool     `json:"declare"`
	Bindings          []string `json:"bind"`
	ExchangeType      string   `json:"exchange_type"`
	TransientExchange bool     `json:"transient_exchange"`
}

// Add adds the flags of a consumer.
func (s *Settings) Add(flags *pflag.FlagSet) {
	flags.BoolVar(&s.Declare, "declare", false, "create the queue and what --bind names, if they are missing")
	flags.StringArrayVar(&s.Bindings, "bind", nil, "with --declare, bind the queue to `EXCHANGE=KEY`; on JetStream, STREAM=SUBJECT; on RocketMQ, TOPIC=TAG; on Kafka and Pub/Sub, only TOPIC=#; not on SQS (repeatable)")
	flags.StringVar(&s.ExchangeType, "exchange-type", "", "the `TYPE` of the RabbitMQ exchanges that --bind creates: topic (the default), direct or fanout")
	flags.BoolVar(&s.TransientExchange, "transient-exchange", false, "the RabbitMQ exchanges that --bind creates are not durable")
	s.NewQueue.Add(flags)
}

// ForQueue returns the declaration of a queue, and all mistakes in the settings. The declaration is nil unless
// s.Declare is set.
func (s *Settings) ForQueue() (*broker.Declaration, error) {
	d, err := s.Declaration(s.Declare) // of the embedded NewQueue: the queue without its bindings
	problems := mistakes{err}
	problems.need(s.Declare || len(s.Bindings) == 0, "--bind needs --declare")
	problems.need(len(s.Bindings) > 0 || s.ExchangeType == "", "--exchange-type needs --bind")
	problems.need(len(s.Bindings) > 0 || !s.TransientExchange, "--transient-exchange needs --bind")
	s.checkExchangeType(&problems)
	lacksExchange := func(binding string) bool { return strings.Index(binding, "=") < 1 } // no "=", or nothing before it
	problems.need(!slices.ContainsFunc(s.Bindings, lacksExchange),
		"--bind must be EXCHANGE=KEY, such as shop=order.*, or shop= for a fanout exchange")
	if d != nil {
		for _, b := range s.Bindings {
			exchange, key, _ := strings.Cut(b, "=")
			d.Bindings = append(d.Bindings, s.binding(strings.TrimSpace(exchange), strings.TrimSpace(key)))
		}
	}
	return d, errors.Join(problems...)
}

// ForExchange is like ForQueue, for a producer that creates only its exchange. A declaration can describe an exchange
// only in a binding, so the result has one, of which the producer uses just the exchange.
func (s *Settings) ForExchange(name string) (*broker.Declaration, error) {
	var problems mistakes
	describesQueue := s.QueueType != "" || len(s.Arguments) > 0 || s.Transient || len(s.Bindings) > 0
	problems.need(!describesQueue,
		"--queue-type, --queue-arg, --transient-queue and --bind describe a queue, but the destination is an exchange")
	problems.need(s.Declare || !s.Exact, "--exact needs --declare")
	problems.need(s.Declare || s.ExchangeType == "", "--exchange-type needs --declare")
	problems.need(s.Declare || !s.TransientExchange, "--transient-exchange needs --declare")
	s.checkExchangeType(&problems)
	if !s.Declare {
		return nil, errors.Join(problems...)
	}
	return &broker.Declaration{Bindings: []broker.Binding{s.binding(name, "")}}, errors.Join(problems...)
}

func (s *Settings) checkExchangeType(problems *mistakes) {
	problems.need(slices.Contains([]string{"", "topic", "direct", "fanout"}, s.ExchangeType), "--exchange-type must be topic, direct or fanout")
}

func (s *Settings) binding(exchange, key string) broker.Binding {
	return broker.Binding{Exchange: exchange, Key: key, ExchangeType: s.ExchangeType, TransientExchange: s.TransientExchange}
}

type mistakes []error

// need records a mistake with this text, unless ok is true.
func (m *mistakes) need(ok bool, text string) {
	if !ok {
		*m = append(*m, errors.New(text))
	}
}
