// Package schemaregistry fetches schemas from registries with Confluent's API, and from Apicurio. It is apart from
// package content, so that only the command compiles its libraries.
package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/oauth2"

	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

const maxReferences = 100

// Client is the Registry of package content. It is not safe for concurrent use.
type Client struct {
	url   string
	token *oauth2.Token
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

type reference struct {
	name  string
	fetch fetcher
}

type fetcher func(context.Context) (document, error)

// Schema fetches a schema with its references. It reads the login and the certificates anew, since they may rotate.
func (c *Client) Schema(ctx context.Context, kind, id string) (format, text string, references map[string]string, err error) {
	conf, err := parseConfig(rotation.Latest(c.url))
	if err != nil {
		return "", "", nil, err
	}
	web := httpClient(conf.tls)
	defer web.CloseIdleConnections()
	fetch, err := c.fetcherFor(ctx, conf, web, kind, id)
	if err != nil {
		return "", "", nil, err
	}
	root, err := fetch(ctx)
	if err != nil || root.format == sr.TypeJSON {
		return root.format.String(), "", nil, c.explain(err)
	}
	references, err = c.fetchReferences(ctx, root.references)
	if err == nil && root.format == sr.TypeProtobuf {
		root.text, references, err = describeProtobuf(root.text, references)
	}
	return root.format.String(), root.text, references, err
}

func (c *Client) fetcherFor(ctx context.Context, conf *config, web *http.Client, kind, id string) (fetcher, error) {
	header, err := c.requestHeader(ctx, conf)
	if err != nil {
		return nil, err
	}
	if !conf.onlyApicurio && (kind == "id" || kind == "GUID") {
		api, err := newAPI(conf.base, web, header)
		return confluent{api}.byID(kind, id), err
	}
	if conf.apicurioBase == "" || kind == "GUID" {
		return nil, errors.New("this registry has no such ids: for Apicurio, end the URL with /apis/registry/v2 or /apis/registry/v3")
	}
	header.Set("Accept", "*/*")
	api, err := newAPI(conf.apicurioBase, web, header)
	return apicurio{api, strings.HasSuffix(conf.apicurioBase, "/v2")}.byID(conf.apicurioKind(kind), id), err
}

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
			return nil, fmt.Errorf("its reference %.100q: %w", ref.name, c.explain(err))
		}
		texts[ref.name] = other.text
		pending = append(pending, other.references...)
	}
	return texts, nil
}

// explain leaves out the URL and the answer's body, which may repeat a secret. It drops a token that was refused.
func (c *Client) explain(err error) error {
	if answer, ok := errors.AsType[*sr.ResponseError](err); ok {
		if answer.StatusCode == http.StatusUnauthorized {
			c.token = nil
		}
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

// Unreachable tells package content that other lookups would fail too.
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

// fetcher prefers protobuf's source, because Karapace has no descriptors for imports, and loses maps in the others.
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
