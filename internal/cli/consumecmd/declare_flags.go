package consumecmd

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/topology"
)

// declareFlags describe a queue that the sidecar creates if it is missing.
type declareFlags struct {
	enabled      bool
	bindings     []string
	exchangeType string
	queueType    string
}

func (f *declareFlags) add(flags *pflag.FlagSet) {
	flags.BoolVar(&f.enabled, "declare", false, "create the queue and what --bind names, if they are missing (RabbitMQ, Kafka and JetStream)")
	flags.StringArrayVar(&f.bindings, "bind", nil, "with --declare, bind the queue to `EXCHANGE=KEY`; on JetStream, STREAM=SUBJECT; on Kafka, only TOPIC=# (repeatable)")
	flags.StringVar(&f.exchangeType, "exchange-type", "", "the `TYPE` of the RabbitMQ exchanges that --bind creates: topic (the default), direct or fanout")
	flags.StringVar(&f.queueType, "queue-type", "", "the `TYPE` of the RabbitMQ queue that --declare creates: quorum (the default) or classic")
}

func (f *declareFlags) validate() (mistakes error) {
	need := func(ok bool, text string) {
		if !ok {
			mistakes = errors.Join(mistakes, errors.New(text))
		}
	}
	need(f.enabled || len(f.bindings) == 0, "--bind needs --declare")
	need(f.enabled || f.queueType == "", "--queue-type needs --declare")
	need(len(f.bindings) > 0 || f.exchangeType == "", "--exchange-type needs --bind")
	need(slices.Contains([]string{"", "topic", "direct", "fanout"}, f.exchangeType), "--exchange-type must be topic, direct or fanout")
	need(slices.Contains([]string{"", "quorum", "classic"}, f.queueType), "--queue-type must be quorum or classic")
	need(!slices.ContainsFunc(f.bindings, func(b string) bool { return strings.Index(b, "=") < 1 }),
		"--bind must be EXCHANGE=KEY, such as shop=order.*, or shop= for a fanout exchange")
	return mistakes
}

// declaration returns nil without --declare.
func (f *declareFlags) declaration() *holdfast.Declaration {
	if !f.enabled {
		return nil
	}
	d := &holdfast.Declaration{}
	if f.queueType != "" {
		d.Arguments = map[string]any{topology.ArgQueueType: f.queueType}
	}
	for _, b := range f.bindings {
		exchange, key, _ := strings.Cut(b, "=")
		d.Bindings = append(d.Bindings, holdfast.Binding{Exchange: strings.TrimSpace(exchange), Key: strings.TrimSpace(key), ExchangeType: f.exchangeType})
	}
	return d
}
