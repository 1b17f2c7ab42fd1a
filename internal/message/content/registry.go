package content

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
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

// defaultRegistry serves a message whose broker has no registry of its own.
var defaultRegistry atomic.Pointer[schemaCache]

// UseRegistry makes this process ask a registry for the schemas that messages name.
func UseRegistry(r Registry) { defaultRegistry.Store(newSchemaCache(r)) }

// brokerRegistries has a cache for each broker's name, because an id means something only in its own registry.
var brokerRegistries atomic.Pointer[map[string]*schemaCache]

// UseBrokerRegistries gives brokers their own registries. The keys are values of [broker.Message.Broker], which may be
// "". A broker that is missing or has nil uses the registry of [UseRegistry].
func UseBrokerRegistries(byBroker map[string]Registry) {
	caches := map[string]*schemaCache{}
	shared := map[Registry]*schemaCache{}
	for name, r := range byBroker {
		if shared[r] == nil { // brokers that share a registry share its cache, whose lock allows one call at a time
			shared[r] = newSchemaCache(r)
		}
		caches[name] = shared[r]
	}
	brokerRegistries.Store(&caches)
}

// HasBrokerRegistries reports whether the broker of a message matters for decoding it.
func HasBrokerRegistries() bool {
	caches := brokerRegistries.Load()
	return caches != nil && len(*caches) > 0
}

// registryOf returns the registry for a broker's messages, or nil if there is none.
func registryOf(brokerName string) *schemaCache {
	caches := brokerRegistries.Load()
	if caches == nil {
		return defaultRegistry.Load()
	}
	cache, listed := (*caches)[brokerName]
	if !listed {
		// `holdfast serve` can discover further virtual hosts of a configured broker. It calls each ENTRY.HOST, where
		// ENTRY is the name of that broker.
		entry, _, _ := strings.Cut(brokerName, ".")
		cache = (*caches)[entry]
	}
	return cmp.Or(cache, defaultRegistry.Load())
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
