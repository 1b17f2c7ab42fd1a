package cmdutil

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/topology"
)

// NewQueueFlags describe the RabbitMQ queue that --declare creates.
type NewQueueFlags struct {
	queueType string
	arguments []string
	exact     bool
	transient bool
}

// Add adds the flags.
func (f *NewQueueFlags) Add(flags *pflag.FlagSet) {
	flags.BoolVar(&f.exact, "exact", false, "with --declare, give a RabbitMQ queue no type or argument but yours, so that other clients can declare it too (docs/consume/moving-in.md)")
	flags.StringVar(&f.queueType, "queue-type", "", "the `TYPE` of the RabbitMQ queue that --declare creates: quorum (the default without --exact) or classic")
	flags.StringArrayVar(&f.arguments, "queue-arg", nil, "an argument of the RabbitMQ queue that --declare creates, as `NAME=VALUE`, such as x-max-priority=5 (repeatable)")
	flags.BoolVar(&f.transient, "transient-queue", false, "with --exact, the queue is not durable: a restart of the broker deletes it with its messages")
}

// Declaration returns the queue's settings and all mistakes in them. declare is the value of --declare.
func (f *NewQueueFlags) Declaration(declare bool) (*broker.Declaration, error) {
	arguments, mistakes := f.parseArguments()
	need := func(ok bool, text string) {
		if !ok {
			mistakes = errors.Join(mistakes, errors.New(text))
		}
	}
	need(declare || f.queueType == "", "--queue-type needs --declare")
	need(declare || len(f.arguments) == 0, "--queue-arg needs --declare")
	need(declare || !f.exact, "--exact needs --declare")
	need(f.exact || !f.transient, "--transient-queue needs --exact")
	need(slices.Contains([]string{"", "quorum", "classic"}, f.queueType), "--queue-type must be quorum or classic")
	if !declare {
		return nil, mistakes
	}
	return &broker.Declaration{Arguments: arguments, Exact: f.exact, Transient: f.transient}, mistakes
}

func (f *NewQueueFlags) parseArguments() (map[string]any, error) {
	arguments := map[string]any{}
	if f.queueType != "" {
		arguments[topology.ArgQueueType] = f.queueType
	}
	for i, pair := range f.arguments {
		name, text, ok := strings.Cut(pair, "=")
		if !ok || name == "" || strings.ContainsAny(name, " \t:/") {
			return nil, errors.New("--queue-arg must be NAME=VALUE, such as x-max-priority=5")
		}
		if arguments[name] != nil {
			return nil, fmt.Errorf("--queue-arg number %d sets an argument that is already set", i+1)
		}
		arguments[name] = argumentValue(name, text)
	}
	return arguments, nil
}

// argumentValue gives text the type that RabbitMQ compares.
func argumentValue(name, text string) any {
	if strings.HasPrefix(name, "x-dead-letter-") { // names and keys, even if they look like numbers
		return text
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	return text
}
