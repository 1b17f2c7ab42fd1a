package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

// embeddedStartTimeout is enough for a folder of many million messages to be read
// again after a kill.
const embeddedStartTimeout = time.Minute

// embeddedBroker is the broker of an embedded:DIR URL: the JetStream driver, connected to the NATS server of that
// folder. One of the processes that use the folder runs the server, and is called its owner.
type embeddedBroker struct {
	*jetstream.Broker
	server    *embedded.Shared
	fullNames sync.Map // caches STREAM/CONSUMER by the consumer's name alone

	folder      string
	listedNames sync.Map // a set: see noteListedNames
}

// Traits implements [broker.Driver]. The kind differs from the JetStream driver's, so that outbox relays notice if
// some of them publish to a folder and others to a NATS server.
func (b *embeddedBroker) Traits() broker.Traits {
	traits := b.Broker.Traits()
	traits.Kind, traits.Embedded = "the embedded broker", true
	return traits
}

// Tools implements [broker.Driver]. It adds the short names of queues.
func (b *embeddedBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Serial = b
	tools.QueueName, tools.ResolveQueue, tools.OtherSpellings, tools.SourceName = b.QueueName, b.ResolveQueue, b.OtherSpellings, b.SourceName
	tools.ServiceNames = b.ServiceNames
	tools.ExplainSilence = func(timeout error) error {
		return optional.WithExplanation(timeout, b.server.ServerProcess(), optional.Silent)
	}
	return tools
}

// introduceQueues gives an embedded broker that serve has just opened the names in serve's file.
func introduceQueues(b Broker, queues []Named) {
	if local, isEmbedded := b.(*embeddedBroker); isEmbedded {
		local.noteListedNames(queues)
	}
}

// CheckOwnerAnswers fails if the process that runs an embedded broker still exists but is unusable, as after Ctrl-Z.
// Without this check, a command would wait for a timeout at each queue name that it looks up, and those lookups report
// no error.
func CheckOwnerAnswers(ctx context.Context, b Broker) error {
	local, isEmbedded := b.(*embeddedBroker)
	if !isEmbedded {
		return nil
	}
	_, err := local.Sources(ctx)                                                   // any request would do
	if owner, ok := errors.AsType[*embedded.OwnerError](err); ok && !owner.Ended { // after an end, another process takes over
		return err
	}
	return nil // the command meets any other error itself
}

// Close ends the driver's connections before their server.
func (b *embeddedBroker) Close() error {
	return errors.Join(b.Broker.Close(), b.server.Close())
}

// EmbeddedError is a [broker.ErrUnreachable] that says why the folder of an embedded broker cannot be used.
type EmbeddedError struct{ err error }

func (e *EmbeddedError) Error() string { return e.err.Error() }

// Unwrap returns the class and the cause.
func (e *EmbeddedError) Unwrap() []error { return []error{broker.ErrUnreachable, e.err} }

// openEmbedded starts the broker of a folder, or connects to the process that has it.
func openEmbedded(ctx context.Context, cfg Config) (Broker, error) {
	dir, opts, err := ParseEmbedded(cfg.URL)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", broker.ErrConfig, err)
	}
	if cfg.MustExist {
		if err := cfg.checkExists(); err != nil {
			return nil, err
		}
	}
	opts.Wait = embeddedStartTimeout
	opts.MustExist = cfg.MustExist
	opts.Logger = slog.Default()
	server, err := embedded.Share(ctx, dir, opts)
	if err != nil {
		return nil, &EmbeddedError{err}
	}
	folder := EmbeddedFolder(cfg.URL)
	cfg.URL = "" // the driver connects through server
	b, err := openJetStream(ctx, cfg, server, nats.TokenHandler(server.Token))
	if err != nil {
		return nil, errors.Join(err, server.Close())
	}
	return &embeddedBroker{Broker: b, server: server, folder: folder}, nil
}

// EmbeddedFolder returns the full path of the folder in an embedded broker's URL, and "" for any other URL.
func EmbeddedFolder(address string) string {
	dir, _, err := ParseEmbedded(address)
	if schemeOf(address) != "embedded" || err != nil {
		return ""
	}
	if full, err := filepath.Abs(dir); err == nil {
		return full
	}
	return dir
}

// ParseEmbedded parses a URL such as embedded:DIR?listen=127.0.0.1:4222&sync=never, whose options set those of
// [embedded.Options]. The folder is the text between the colon and the question mark, without URL decoding.
func ParseEmbedded(address string) (dir string, opts embedded.Options, err error) {
	_, rest, _ := strings.Cut(address, ":")
	dir, query, _ := strings.Cut(rest, "?")
	if dir == "" || strings.HasPrefix(dir, "//") {
		return "", opts, errors.New("the embedded broker's folder is written embedded:DIR, with one slash or none")
	}
	options, err := url.ParseQuery(query)
	if err != nil {
		return "", opts, errors.New("the options after the ? in embedded:DIR cannot be read")
	}
	for name, values := range options {
		switch {
		case name == "listen":
			opts.Listen = values[0]
		case name == "sync" && (values[0] == "always" || values[0] == "never"):
			opts.NoSync = values[0] == "never"
		case name == "sync":
			return "", opts, errors.New("the option sync of embedded:DIR must be always or never")
		default:
			return "", opts, fmt.Errorf("embedded:DIR has the options listen and sync, but not %q", name)
		}
	}
	return dir, opts, opts.Check()
}

// checkExists fails if the URL names a folder in which no embedded broker has run. With MustExist, it also fails if
// that broker has no streams. Unlike opening the broker, it creates nothing. For other URLs it returns nil.
func (c Config) checkExists() error {
	dir := EmbeddedFolder(c.URL)
	if dir == "" {
		return nil // a malformed URL is for the broker to refuse
	}
	check := embedded.CheckExists
	if c.MustExist {
		check = embedded.CheckHasStreams
	}
	if err := check(dir); err != nil {
		return &EmbeddedError{err}
	}
	return nil
}

// On JetStream, a queue's full name is STREAM/CONSUMER. The embedded broker also accepts a plain name, which is the
// consumer's name alone, so that a program can use the same names there as on RabbitMQ. The methods in this section
// look up the full name, and pass it to the JetStream driver.

// maxOwnerChanges bounds the retries of one lookup. The process that runs the server may exit at any time, and another
// one then takes over.
const maxOwnerChanges = 3

// holdfastQueueSuffixes end the names of the queues that Holdfast keeps beside a service's queue.
var holdfastQueueSuffixes = []string{".parked", ".hold", ".retry", ".due", ".exhausted"}

// FullQueueName returns the name under which b consumes queue. Only the embedded broker changes the name, and
// records the one that it was given, so call this only for a consumer. declaration may be nil.
func FullQueueName(ctx context.Context, b Broker, queue string, declaration *broker.Declaration) (string, error) {
	e, isEmbedded := b.(*embeddedBroker)
	if !isEmbedded {
		return queue, nil
	}
	full, err := e.fullName(ctx, queue, *cmp.Or(declaration, &broker.Declaration{}))
	if err == nil {
		e.recordServiceName(full, queue)
	}
	return full, err
}

// SourceName is one of the [broker.Tools].
func (b *embeddedBroker) SourceName(ctx context.Context, queue string) (string, error) {
	return b.fullName(ctx, queue, broker.Declaration{})
}

func isPlainName(queue string) bool { return queue != "" && !strings.Contains(queue, "/") }

// consumerName replaces the dots in a queue's name, because JetStream allows none in the name of a consumer or a
// stream.
func consumerName(queue string) string { return strings.ReplaceAll(queue, ".", "_") }

// fullName returns STREAM/CONSUMER for a plain name. If no such consumer exists yet, the stream is the exchange of the
// first binding in d. Without a binding, the stream is named after the queue.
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

// findConsumer returns the full name of the consumer with a plain name, or "" if no stream has one. It fails if several
// streams do.
func (b *embeddedBroker) findConsumer(ctx context.Context, queue string) (string, error) {
	if known, ok := b.fullNames.Load(consumerName(queue)); ok {
		return known.(string), nil
	}
	sources, err := b.Sources(ctx) // the full names of the consumers
	for try := 0; try < maxOwnerChanges && errors.Is(err, broker.ErrUnreachable); try++ {
		sources, err = b.Sources(ctx)
	}
	if err != nil {
		return "", err
	}
	// The list takes requests for each stream, so keep all that it shows. Otherwise each name would need another.
	byName := map[string][]string{}
	for _, source := range sources {
		byName[path.Base(source)] = append(byName[path.Base(source)], source)
	}
	for name, full := range byName {
		if len(full) == 1 {
			b.fullNames.LoadOrStore(name, full[0])
		}
	}
	sources = byName[consumerName(queue)]
	switch {
	case len(sources) == 0:
		return "", nil
	case len(sources) > 1:
		return "", fmt.Errorf("%w: several queues are called %s: name one of %s", broker.ErrConfig, queue, strings.Join(sources, ", "))
	}
	return sources[0], nil
}

// ResolveQueue is one of the [broker.Tools]. A name that both a stream and a consumer have means the consumer.
func (b *embeddedBroker) ResolveQueue(ctx context.Context, queue string) (string, error) {
	if !isPlainName(queue) {
		return queue, nil
	}
	source, suffix := cutHoldfastSuffix(queue)
	full, err := b.findConsumer(ctx, source)
	if full == "" {
		return queue, err
	}
	return full + suffix, nil
}

// maxUnderscores bounds the result of OtherSpellings, which doubles with each underscore.
const maxUnderscores = 4

// OtherSpellings is one of the [broker.Tools]. It returns the plain names that lead to a full name. Each underscore of
// the consumer may have been typed as a dot, so shop/a_b has the spellings a_b and a.b.
func (*embeddedBroker) OtherSpellings(_ context.Context, queue string) ([]string, error) {
	_, consumer, isFull := strings.Cut(queue, "/")
	if !isFull {
		return nil, nil
	}
	words := strings.Split(consumer, "_")
	if len(words) > maxUnderscores+1 { // leave out the spellings that mix dots and underscores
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

// cutHoldfastSuffix splits the name of one of Holdfast's queues, such as orders.parked. Any other name has no suffix.
func cutHoldfastSuffix(queue string) (source, suffix string) {
	if suffix := path.Ext(queue); slices.Contains(holdfastQueueSuffixes, suffix) {
		return strings.TrimSuffix(queue, suffix), suffix
	}
	return queue, ""
}

// QueueName is one of the [broker.Tools]. It returns the full name for a plain one, with one exception: if a stream
// has that name too, and has other consumers, the name stays as it is, and so means the whole stream.
func (b *embeddedBroker) QueueName(ctx context.Context, queue string) string {
	if !isPlainName(queue) {
		return queue
	}
	workQueue, suffix := cutHoldfastSuffix(queue)
	full, _ := b.findConsumer(ctx, workQueue) // after an error, the caller's next request fails too
	if full == "" {
		return queue
	}
	sources, err := b.SourcesOf(ctx, queue)
	isOtherConsumerOfStream := func(source string) bool { return source != full }
	if err != nil || slices.ContainsFunc(sources, isOtherConsumerOfStream) {
		return queue
	}
	return full + suffix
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
