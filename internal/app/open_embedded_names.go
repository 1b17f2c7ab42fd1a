package app

// A queue of JetStream is STREAM/CONSUMER. The embedded broker also takes the consumer's name alone, so that a program
// has the same names there as on RabbitMQ.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// maxOwnerChanges is how often the process that has the broker may exit during one lookup.
const maxOwnerChanges = 3

var ownQueueSuffixes = []string{".parked", ".hold", ".retry", ".due", ".exhausted"}

// FullQueueName returns the name under which b consumes queue. d is its declaration, or nil.
func FullQueueName(ctx context.Context, b Broker, queue string, d *broker.Declaration) (string, error) {
	if e, isEmbedded := b.(*embeddedBroker); isEmbedded {
		return e.fullName(ctx, queue, *cmp.Or(d, &broker.Declaration{}))
	}
	return queue, nil
}

// SourceName implements [optional.SourceNamer].
func (b *embeddedBroker) SourceName(ctx context.Context, queue string) (string, error) {
	return b.fullName(ctx, queue, broker.Declaration{})
}

func isPlainName(queue string) bool { return queue != "" && !strings.Contains(queue, "/") }

// consumerName replaces the dots, which JetStream does not allow.
func consumerName(queue string) string { return strings.ReplaceAll(queue, ".", "_") }

// fullName puts a new queue into the stream that it is bound to, or else into one of its own.
func (b *embeddedBroker) fullName(ctx context.Context, queue string, d broker.Declaration) (string, error) {
	if !isPlainName(queue) {
		return queue, nil
	}
	if found, err := b.findConsumer(ctx, queue); found != "" || err != nil {
		return found, err
	}
	stream := consumerName(queue)
	if len(d.Bindings) > 0 {
		stream = cmp.Or(d.Bindings[0].Exchange, stream)
	}
	return stream + "/" + consumerName(queue), nil
}

// findConsumer returns "" if no stream has a consumer of that name.
func (b *embeddedBroker) findConsumer(ctx context.Context, queue string) (string, error) {
	if known, ok := b.fullNames.Load(queue); ok {
		return known.(string), nil
	}
	sources, err := b.Sources(ctx)
	for try := 0; try < maxOwnerChanges && errors.Is(err, broker.ErrUnreachable); try++ {
		sources, err = b.Sources(ctx)
	}
	sources = slices.DeleteFunc(sources, func(source string) bool { return path.Base(source) != consumerName(queue) })
	switch {
	case err != nil, len(sources) == 0:
		return "", err
	case len(sources) > 1:
		return "", fmt.Errorf("%w: several queues are called %s: name one of %s", broker.ErrConfig, queue, strings.Join(sources, ", "))
	}
	b.fullNames.Store(queue, sources[0])
	return sources[0], nil
}

// ResolveQueue implements [resolve.Driver]. A name that both a stream and a consumer have means the consumer.
func (b *embeddedBroker) ResolveQueue(ctx context.Context, queue string) (string, error) {
	if !isPlainName(queue) {
		return queue, nil
	}
	source, suffix := cutOwnSuffix(queue)
	found, err := b.findConsumer(ctx, source)
	if found == "" {
		return queue, err
	}
	return found + suffix, nil
}

// maxUnderscores bounds the spellings of a consumer, in whose name each underscore may have been typed as a dot.
const maxUnderscores = 4

// OtherSpellings implements [resolve.Speller].
func (*embeddedBroker) OtherSpellings(_ context.Context, queue string) ([]string, error) {
	_, consumer, isFull := strings.Cut(queue, "/")
	if !isFull {
		return nil, nil
	}
	words := strings.Split(consumer, "_")
	if len(words) > maxUnderscores+1 {
		return []string{consumer, strings.Join(words, ".")}, nil
	}
	names := words[:1]
	for _, word := range words[1:] {
		var longer []string
		for _, name := range names {
			longer = append(longer, name+"_"+word, name+"."+word)
		}
		names = longer
	}
	return names, nil
}

// cutOwnSuffix splits the name of one of Holdfast's queues, such as orders.parked. Any other name has no suffix.
func cutOwnSuffix(queue string) (source, suffix string) {
	if suffix := path.Ext(queue); slices.Contains(ownQueueSuffixes, suffix) {
		return strings.TrimSuffix(queue, suffix), suffix
	}
	return queue, ""
}

// QueueName implements [broker.QueueNamer]. The name of a stream with other consumers still stands for all of them.
func (b *embeddedBroker) QueueName(ctx context.Context, queue string) string {
	if !isPlainName(queue) {
		return queue
	}
	consumer, suffix := cutOwnSuffix(queue)
	found, _ := b.findConsumer(ctx, consumer) // the caller's next request fails too
	if found == "" {
		return queue
	}
	sources, err := b.Sources(ctx)
	if err != nil || slices.ContainsFunc(sources, func(source string) bool { return source != found && path.Dir(source) == queue }) {
		return queue
	}
	return found + suffix
}

// Declare implements [broker.Declarer].
func (b *embeddedBroker) Declare(ctx context.Context, queue string, d broker.Declaration) error {
	queue, err := b.fullName(ctx, queue, d)
	if err != nil {
		return err
	}
	return b.Broker.Declare(ctx, queue, d)
}

// Publish implements [broker.Publisher].
func (b *embeddedBroker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	send, end := b.PublishMany(ctx)
	defer end()
	return send.AndWait(target, m)
}

// PublishMany implements [broker.Serial].
func (b *embeddedBroker) PublishMany(ctx context.Context) (broker.Send, func()) {
	send, end := b.Broker.PublishMany(ctx)
	return func(target broker.Target, m *broker.Message) (func() error, error) {
		if isPlainName(target.Queue) {
			found, err := b.findConsumer(ctx, target.Queue)
			if err != nil {
				return nil, err
			}
			target.Queue = cmp.Or(found, target.Queue)
		}
		return send(target, m)
	}, end
}
