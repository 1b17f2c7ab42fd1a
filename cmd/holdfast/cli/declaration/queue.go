package declaration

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

// NewQueue describes the RabbitMQ queue that --declare creates. [NewQueue.Add] explains the fields.
type NewQueue struct {
	QueueType string   `json:"queue_type"`
	Arguments []string `json:"queue_arg"`
	Exact     bool     `json:"exact"`
	Transient bool     `json:"transient_queue"`
}

// Add adds the flags.
func (q *NewQueue) Add(flags *pflag.FlagSet) {
	flags.BoolVar(&q.Exact, "exact", false, "with --declare, give a RabbitMQ queue no type or argument but yours, so that other clients can declare it too (docs/consume/moving-in.md)")
	flags.StringVar(&q.QueueType, "queue-type", "", "the `TYPE` of the RabbitMQ queue that --declare creates: quorum (the default without --exact) or classic")
	flags.StringArrayVar(&q.Arguments, "queue-arg", nil, "an argument of the RabbitMQ queue that --declare creates, as `NAME=VALUE`, such as x-max-priority=5 (repeatable)")
	flags.BoolVar(&q.Transient, "transient-queue", false, "with --exact, the queue is not durable: a restart of the broker deletes it with its messages")
}

// Declaration returns the queue's settings and all mistakes in them. declare is the value of --declare.
func (q *NewQueue) Declaration(declare bool) (*broker.Declaration, error) {
	arguments, err := q.parseArguments()
	problems := mistakes{err}
	problems.need(declare || q.QueueType == "", "--queue-type needs --declare")
	problems.need(declare || len(q.Arguments) == 0, "--queue-arg needs --declare")
	problems.need(declare || !q.Exact, "--exact needs --declare")
	problems.need(q.Exact || !q.Transient, "--transient-queue needs --exact")
	problems.need(slices.Contains([]string{"", "quorum", "classic"}, q.QueueType), "--queue-type must be quorum or classic")
	if !declare {
		return nil, errors.Join(problems...)
	}
	return &broker.Declaration{Arguments: arguments, Exact: q.Exact, Transient: q.Transient}, errors.Join(problems...)
}

func (q *NewQueue) parseArguments() (map[string]any, error) {
	arguments := map[string]any{}
	if q.QueueType != "" {
		arguments[topology.ArgQueueType] = q.QueueType
	}
	for i, pair := range q.Arguments {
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

// argumentValue converts the text of a queue argument to a number or a boolean, if it looks like one. RabbitMQ compares
// the types of arguments too.
func argumentValue(name, text string) any {
	if strings.HasPrefix(name, "x-dead-letter-") { // an exchange's name or a routing key is text, even if it looks like a number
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
