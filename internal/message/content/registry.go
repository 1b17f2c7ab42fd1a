package content

import (
	"context"
	"errors"
	"fmt"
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
func UseRegistry(r Registry) {
	registry.Store(&schemaCache{registry: r, cached: map[schemaID][]schema{}})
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
