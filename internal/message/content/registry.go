package content

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// This file asks schema registries for the schemas that messages name by an id, and caches the answers. wire_format.go
// finds those ids.

const (
	// registryTimeout limits the fetching of one schema with all its references.
	registryTimeout = 5 * time.Second
	// forgetFailuresInterval is the interval at which failed lookups are forgotten, and paused lookups resume.
	forgetFailuresInterval = 30 * time.Second
	maxCachedSchemas       = 1000

	// maxFailedLookups pauses the lookups after this many failures within one forgetFailuresInterval. Any binary body
	// may look as if it began with an id, and each such id would cost a request.
	maxFailedLookups = 100
)

// Registry is a client of a schema registry. It gets one call at a time.
type Registry interface {
	// Schema returns the text of the schema with this id, and the texts of those that it refers to, by their names.
	//
	// kind says where the id came from. "id" (32 bits), "long id" (64 bits) and "GUID" are from a serializer's prefix,
	// and "globalId" and "contentId" are from Apicurio's headers.
	// format is AVRO, JSON or PROTOBUF. The texts of PROTOBUF are file descriptors in Base64.
	// An error that has a method Unreachable() pauses the lookups in this registry for a while.
	Schema(ctx context.Context, kind, id string) (format, text string, references map[string]string, err error)
}

// WithRegistry returns f with a registry for the schemas that messages name. It serves each message whose broker has
// none of its own.
func WithRegistry(f *formats.Formats, r Registry) *formats.Formats {
	all := schemasOf(f)
	all.registry = newSchemaCache(r)
	return all.attachTo(f)
}

// WithBrokerRegistries returns f with the brokers' own registries, in place of those that it has. The keys are values
// of [formats.Formats].Broker, which may be "". A broker that is missing or has nil uses the one of [WithRegistry].
func WithBrokerRegistries(f *formats.Formats, byBroker map[string]Registry) *formats.Formats {
	all := schemasOf(f)
	all.brokerRegistries = map[string]*schemaCache{}
	shared := map[Registry]*schemaCache{}
	for name, r := range byBroker {
		if shared[r] == nil { // brokers that share a registry share its cache, whose lock allows one call at a time
			shared[r] = newSchemaCache(r)
		}
		all.brokerRegistries[name] = shared[r]
	}
	return all.attachTo(f)
}

// HasBrokerRegistries reports whether the broker of a message matters for decoding it.
func HasBrokerRegistries(f *formats.Formats) bool { return len(schemasOf(f).brokerRegistries) > 0 }

// registryOf returns the registry for a message with these settings, or nil if there is none.
func registryOf(f *formats.Formats) *schemaCache {
	all, brokerName := schemasOf(f), f.Get().Broker
	cache, listed := all.brokerRegistries[brokerName]
	if !listed {
		// `holdfast serve` can discover further virtual hosts of a configured broker. It calls each ENTRY.HOST, where
		// ENTRY is the name of that broker.
		entry, _, _ := strings.Cut(brokerName, ".")
		cache = all.brokerRegistries[entry]
	}
	return cmp.Or(cache, all.registry)
}

func newSchemaCache(r Registry) *schemaCache {
	if r == nil {
		return nil
	}
	return &schemaCache{registry: r, cached: map[schemaID][]schema{}}
}

// schemaCache remembers the schemas of one registry, which never change, and for a while also the failed lookups.
type schemaCache struct {
	registry Registry

	mu          sync.Mutex // is also held during a request
	cached      map[schemaID][]schema
	failed      map[schemaID]error
	pauseReason error     // if set, the registry is not asked, and this says why
	forgetAfter time.Time // when failed and pauseReason are cleared
}

// lookUp returns the schemas that an id names: one for Avro, one for each message type of a protobuf file, and none for
// a JSON Schema.
func (c *schemaCache) lookUp(id schemaID) ([]schema, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().After(c.forgetAfter) {
		c.failed = map[schemaID]error{}
		c.pauseReason = nil
		c.forgetAfter = time.Now().Add(forgetFailuresInterval)
	}
	if found, ok := c.cached[id]; ok {
		return found, nil
	}
	if err := c.failed[id]; err != nil {
		return nil, err
	}
	if c.pauseReason != nil {
		return nil, c.pauseReason
	}
	found, err := c.fetch(id)
	if err != nil {
		c.failed[id] = err
		unreachable := errors.As(err, new(interface{ Unreachable() }))
		if unreachable || len(c.failed) >= maxFailedLookups {
			c.pauseReason = fmt.Errorf("not asked, because earlier requests failed: %w", err)
		}
		return nil, err
	}
	if len(c.cached) >= maxCachedSchemas {
		clear(c.cached)
	}
	for i := range found { // the message has named these schemas by their id, so they are no guess
		found[i].confirmed = true
		found[i].namedByMessage = true
	}
	c.cached[id] = found
	return found, nil
}

func (c *schemaCache) fetch(id schemaID) ([]schema, error) {
	ctx, cancel := context.WithTimeout(context.Background(), registryTimeout)
	defer cancel()
	format, text, references, err := c.registry.Schema(ctx, id.kind, id.value)
	switch {
	case err != nil:
		return nil, err
	case format == "JSON": // a JSON body is read without its schema
		return nil, nil
	case format == "PROTOBUF":
		return compileProtobuf(text, references)
	}
	return compileAvro(text, references)
}
