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

const (
	registryTimeout  = 5 * time.Second // for a schema with all its references
	registryPause    = 30 * time.Second
	maxCachedSchemas = 1000

	// maxFailedLookups bounds the requests in one registryPause for binary bodies that only look as if they had an id.
	maxFailedLookups = 100
)

// Registry is a schema registry. It gets one call at a time.
type Registry interface {
	// Schema returns a schema, and those that it refers to by name. kind is id, long id, GUID, globalId or contentId.
	// format is AVRO, JSON or PROTOBUF, whose schemas are file descriptors in base64. An error with the method
	// Unreachable pauses all lookups.
	Schema(ctx context.Context, kind, id string) (format, text string, references map[string]string, err error)
}

var registry atomic.Pointer[schemaCache]

// UseRegistry makes this process ask a registry for the schemas that messages name.
func UseRegistry(r Registry) { registry.Store(newSchemaCache(r)) }

// brokerRegistries are separate, because an id means something only in its own registry.
var brokerRegistries atomic.Pointer[map[string]*schemaCache]

// UseBrokerRegistries sets the registries for messages that name their broker. Those whose broker is missing or has
// nil go by [UseRegistry]. The name "" is for messages that name none.
func UseBrokerRegistries(byBroker map[string]Registry) {
	caches := map[string]*schemaCache{}
	shared := map[Registry]*schemaCache{}
	for name, r := range byBroker {
		if shared[r] == nil { // a registry gets one call at a time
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

func registryOf(brokerName string) *schemaCache {
	caches := brokerRegistries.Load()
	if caches == nil {
		return registry.Load()
	}
	own, listed := (*caches)[brokerName]
	if !listed { // a virtual host that serve has found is named after its entry
		entry, _, _ := strings.Cut(brokerName, ".")
		own = (*caches)[entry]
	}
	return cmp.Or(own, registry.Load())
}

func newSchemaCache(r Registry) *schemaCache {
	if r == nil {
		return nil
	}
	return &schemaCache{registry: r, cached: map[schemaID][]schema{}}
}

// schemaCache remembers schemas, which never change, and for a while also failures.
type schemaCache struct {
	registry Registry

	mu          sync.Mutex
	cached      map[schemaID][]schema
	failed      map[schemaID]error
	paused      error // why nothing more is asked
	forgetAfter time.Time
}

// lookUp returns an Avro schema, or all messages of a protobuf file.
func (c *schemaCache) lookUp(id schemaID) ([]schema, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().After(c.forgetAfter) {
		c.failed = map[schemaID]error{}
		c.paused = nil
		c.forgetAfter = time.Now().Add(registryPause)
	}
	if found, ok := c.cached[id]; ok || c.failed[id] != nil {
		return found, c.failed[id]
	}
	if c.paused != nil {
		return nil, c.paused
	}
	found, err := c.fetch(id)
	if err != nil {
		c.failed[id] = err
		if errors.As(err, new(interface{ Unreachable() })) || len(c.failed) >= maxFailedLookups {
			c.paused = fmt.Errorf("not asked, because earlier requests failed: %w", err)
		}
		return nil, err
	}
	if len(c.cached) >= maxCachedSchemas {
		clear(c.cached)
	}
	for i := range found {
		found[i].chosen = true
		found[i].certain = true
	}
	c.cached[id] = found
	return found, nil
}

func (c *schemaCache) fetch(id schemaID) ([]schema, error) {
	ctx, cancel := context.WithTimeout(context.Background(), registryTimeout)
	defer cancel()
	format, text, references, err := c.registry.Schema(ctx, id.kind, id.value)
	switch {
	case err != nil, format == "JSON": // valid JSON needs no schema
		return nil, err
	case format == "PROTOBUF":
		return compileProtobuf(text, references)
	}
	return compileAvro(text, references)
}
