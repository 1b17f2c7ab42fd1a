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
	"github.com/holdfast-mq/holdfast/internal/app/embedded"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// embeddedStartTimeout is enough for a folder of many million messages to be read
// again after a kill.
const embeddedStartTimeout = time.Minute

// embeddedBroker is the driver together with the server of its folder.
type embeddedBroker struct {
	*jetstream.Broker
	server    *embedded.Shared
	fullNames sync.Map // by plain name
}

// BrokerKind implements [optional.KindNamer]. It differs from the driver's, because a folder shares no queue with a NATS server.
func (*embeddedBroker) BrokerKind() (kind, virtualHost string) { return "the embedded broker", "" }

// CheckOwnerAnswers fails if the process that runs an embedded broker is paused. A command would otherwise wait for it at
// each name that it looks up, and those lookups report no error.
func CheckOwnerAnswers(ctx context.Context, b Broker) error {
	local, isEmbedded := b.(*embeddedBroker)
	if !isEmbedded {
		return nil
	}
	_, err := local.Sources(ctx)
	if owner, is := errors.AsType[*embedded.OwnerError](err); is && !owner.Ended {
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
	dir, o, err := ParseEmbedded(cfg.URL)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", broker.ErrConfig, err)
	}
	if cfg.MustExist {
		if err := cfg.checkExists(); err != nil {
			return nil, err
		}
	}
	o.Wait = embeddedStartTimeout
	o.MustExist = cfg.MustExist
	o.Logger = slog.Default()
	server, err := embedded.Share(ctx, dir, o)
	if err != nil {
		return nil, &EmbeddedError{err}
	}
	cfg.URL = ""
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

// ParseEmbedded reads embedded:DIR?listen=127.0.0.1:4222&sync=always. It is no
// URL to net/url: the folder is what follows the colon, as it is written, up
// to the question mark.
func ParseEmbedded(address string) (dir string, o embedded.Options, err error) {
	_, rest, _ := strings.Cut(address, ":")
	dir, query, _ := strings.Cut(rest, "?")
	if dir == "" || strings.HasPrefix(dir, "//") {
		return "", o, errors.New("the embedded broker's folder is written embedded:DIR, with one slash or none")
	}
	options, err := url.ParseQuery(query)
	if err != nil {
		return "", o, errors.New("the options after the ? in embedded:DIR cannot be read")
	}
	for name, values := range options {
		switch {
		case name == "listen":
			o.Listen = values[0]
		case name == "sync" && values[0] == "always":
			o.SyncAlways = true
		case name == "sync":
			return "", o, errors.New("the option sync of embedded:DIR must be always")
		default:
			return "", o, fmt.Errorf("embedded:DIR has the options listen and sync, but not %q", name)
		}
	}
	return dir, o, o.Check()
}
