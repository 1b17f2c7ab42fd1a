// Package schemaregistry fetches Avro and protobuf schemas from registries with Confluent's API, and from Apicurio.
// Start with [Client.Schema]. It is separate from package content, so that users of the Go library need not compile its
// dependencies.
package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/oauth2"

	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// maxReferences limits how many other schemas one schema may refer to, directly or not.
const maxReferences = 100

// Client implements the Registry of package content. It is not safe for concurrent use.
type Client struct {
	url   string
	token *oauth2.Token // the cached OAuth token, or nil
}

// New checks a registry's URL and the files that it names. It sends no request.
func New(rawURL string) (*Client, error) {
	if _, err := parseConfig(rawURL); err != nil {
		return nil, err
	}
	return &Client{url: rawURL}, nil
}

// document is one schema as a registry has it.
type document struct {
	format     sr.SchemaType
	text       string
	references []reference
}

// reference is another schema that a document uses under this name, such as a protobuf import.
type reference struct {
	name  string
	fetch fetcher
}

// fetcher gets one document. It hides which API the registry has.
type fetcher func(context.Context) (document, error)

// Schema fetches a schema with its references. content.Registry describes the arguments and results. Each call reads
// the login and the certificates again, since they may rotate.
func (c *Client) Schema(ctx context.Context, kind, id string) (format, text string, references map[string]string, err error) {
	conf, err := parseConfig(rotation.Latest(c.url))
	if err != nil {
		return "", "", nil, err
	}
	httpClient := newHTTPClient(conf.tls)
	defer httpClient.CloseIdleConnections()
	fetch, err := c.fetcherFor(ctx, conf, httpClient, kind, id)
	if err != nil {
		return "", "", nil, err
	}
	root, err := fetch(ctx)
	if err != nil {
		c.forgetRefusedToken(err)
		return root.format.String(), "", nil, safeError(err)
	}
	if root.format == sr.TypeJSON { // a JSON body is decoded without its schema
		return root.format.String(), "", nil, nil
	}
	references, err = c.fetchReferences(ctx, root.references)
	if err == nil && root.format == sr.TypeProtobuf {
		root.text, references, err = toDescriptors(root.text, references)
	}
	return root.format.String(), root.text, references, err
}

// fetcherFor chooses the API that can look up this kind of id. Confluent's has ids of 32 bits and GUIDs. The other
// kinds need Apicurio's own API.
func (c *Client) fetcherFor(ctx context.Context, conf *config, httpClient *http.Client, kind, id string) (fetcher, error) {
	header, err := c.requestHeader(ctx, conf)
	if err != nil {
		return nil, err
	}
	isConfluentKind := kind == "id" || kind == "GUID"
	if isConfluentKind && !conf.onlyApicurio {
		api, err := newAPI(conf.base, httpClient, header)
		return confluent{api}.byID(kind, id), err
	}
	if conf.apicurioBase == "" || kind == "GUID" {
		return nil, errors.New("this registry has no such ids: for Apicurio, end the URL with /apis/registry/v2 or /apis/registry/v3")
	}
	header.Set("Accept", "*/*") // the client library would ask for Confluent's media type
	api, err := newAPI(conf.apicurioBase, httpClient, header)
	return apicurio{api: api, v2: conf.isApicurioV2()}.byID(conf.apicurioKind(kind), id), err
}

// fetchReferences returns the texts of the pending references, and of those that they refer to, by name.
func (c *Client) fetchReferences(ctx context.Context, pending []reference) (map[string]string, error) {
	texts := map[string]string{}
	for ; len(pending) > 0; pending = pending[1:] {
		ref := pending[0]
		if _, known := texts[ref.name]; known {
			continue
		}
		if len(texts) == maxReferences {
			return nil, fmt.Errorf("it refers to more than %d schemas", maxReferences)
		}
		other, err := ref.fetch(ctx)
		if err != nil {
			c.forgetRefusedToken(err)
			return nil, fmt.Errorf("its reference %.100q: %w", ref.name, safeError(err))
		}
		texts[ref.name] = other.text
		pending = append(pending, other.references...)
	}
	return texts, nil
}

// forgetRefusedToken forgets the OAuth token if the registry has answered 401, so that the next call gets a new one.
func (c *Client) forgetRefusedToken(err error) {
	if answer, ok := errors.AsType[*sr.ResponseError](err); ok && answer.StatusCode == http.StatusUnauthorized {
		c.token = nil
	}
}

// safeError replaces err with an error that is safe to show: it has neither the URL nor the answer's body, which may
// repeat a secret. It returns nil for nil.
func safeError(err error) error {
	if answer, ok := errors.AsType[*sr.ResponseError](err); ok {
		return statusError(answer.StatusCode)
	}
	if answer, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return statusError(answer.Response.StatusCode)
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		return noAnswerError{tlsfiles.Explain(request.Err)}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return noAnswerError{context.DeadlineExceeded}
	}
	if err != nil {
		return errors.New("the answer cannot be read, or is larger than 1 MiB")
	}
	return nil
}

func statusError(code int) error { return fmt.Errorf("status %d %s", code, http.StatusText(code)) }

type noAnswerError struct{ cause error }

func (e noAnswerError) Error() string { return "no answer: " + e.cause.Error() }

// Unreachable is a marker. After an error with this method, package content pauses its lookups in the registry, because
// those would fail too.
func (noAnswerError) Unreachable() {}

// confluent is the API that Confluent, Karapace and Redpanda share.
type confluent struct{ api *sr.Client }

func (c confluent) byID(kind, id string) fetcher {
	return c.fetcher(func(ctx context.Context) (sr.Schema, error) {
		if kind == "GUID" {
			found, err := c.api.SchemaByGUID(ctx, id)
			return found.Schema, err
		}
		number, err := strconv.Atoi(id)
		if err != nil {
			return sr.Schema{}, err
		}
		return c.api.SchemaByID(ctx, number)
	})
}

func (c confluent) byVersion(ref sr.SchemaReference) fetcher {
	return c.fetcher(func(ctx context.Context) (sr.Schema, error) {
		found, err := c.api.SchemaByVersion(ctx, ref.Subject, ref.Version)
		return found.Schema, err
	})
}

// fetcher turns get into a fetcher. For protobuf it prefers the .proto source, and asks for the compiled descriptor
// only if the source is unusable. Karapace has no descriptors for imports, and loses the maps in its other descriptors.
func (c confluent) fetcher(get func(context.Context) (sr.Schema, error)) fetcher {
	return func(ctx context.Context) (document, error) {
		found, err := get(ctx)
		if err == nil && found.Type == sr.TypeProtobuf && !definesTypes(found.Schema) {
			found, err = get(sr.WithParams(ctx, sr.Format("serialized")))
		}
		d := document{format: found.Type, text: found.Schema}
		for _, ref := range found.References {
			d.references = append(d.references, reference{ref.Name, c.byVersion(ref)})
		}
		return d, err
	}
}
