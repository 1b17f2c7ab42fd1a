package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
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
}

// BrokerKind implements [optional.KindNamer]. The kind differs from the JetStream driver's, so that outbox relays
// notice if some of them publish to a folder and others to a NATS server.
func (*embeddedBroker) BrokerKind() (kind, virtualHost string) { return "the embedded broker", "" }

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

// ServerProcess implements [optional.ServerProcessFinder].
func (b *embeddedBroker) ServerProcess() optional.ServerProcess { return b.server.ServerProcess() }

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
	cfg.URL = "" // the driver connects through server
	b, err := openJetStream(ctx, cfg, server, nats.TokenHandler(server.Token))
	if err != nil {
		return nil, errors.Join(err, server.Close())
	}
	return &embeddedBroker{Broker: b, server: server}, nil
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

// ParseEmbedded parses a URL such as embedded:DIR?listen=127.0.0.1:4222&sync=always, whose options set those of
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
		case name == "sync" && values[0] == "always":
			opts.SyncAlways = true
		case name == "sync":
			return "", opts, errors.New("the option sync of embedded:DIR must be always")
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
