package schemaregistry

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/twmb/franz-go/pkg/sr"
)

// apicurio is Apicurio's own API. Apicurio also imitates Confluent's API, but that knows only one of Apicurio's two
// kinds of id, globalId and contentId.
type apicurio struct {
	api *sr.Client
	v2  bool // version 2 of the API, and not 3
}

// byID takes the kind globalId or contentId, and fetches a path such as /ids/globalIds/7.
func (a apicurio) byID(kind, id string) fetcher {
	return a.fetcher("/ids/"+kind+"s/"+id, "")
}

func (a apicurio) byVersion(group, artifact, version string) fetcher {
	path := fmt.Sprintf("/groups/%s/artifacts/%s/versions/%s", url.PathEscape(cmp.Or(group, "default")), url.PathEscape(artifact), url.PathEscape(version))
	if a.v2 {
		return a.fetcher(path, "")
	}
	return a.fetcher(path, "/content")
}

// fetcher gets a schema's text from path+contentSuffix, and its references from path/references.
func (a apicurio) fetcher(path, contentSuffix string) fetcher {
	return func(ctx context.Context) (document, error) {
		var text []byte
		if err := a.api.Do(ctx, http.MethodGet, path+contentSuffix, nil, &text); err != nil {
			return document{}, err
		}
		// The text shows the format. JSON is taken for Avro: it could be a JSON Schema, but a JSON body is decoded
		// without a lookup.
		d := document{format: sr.TypeProtobuf, text: string(text)}
		if json.Valid(text) {
			d.format = sr.TypeAvro
		}
		var references []struct{ Name, GroupID, ArtifactID, Version string }
		err := a.api.Do(ctx, http.MethodGet, path+"/references", nil, &references)
		if answer, ok := errors.AsType[*sr.ResponseError](err); ok && answer.StatusCode == http.StatusNotFound {
			return d, nil // early versions of Apicurio have no references
		}
		for _, ref := range references {
			d.references = append(d.references, reference{ref.Name, a.byVersion(ref.GroupID, ref.ArtifactID, ref.Version)})
		}
		return d, err
	}
}
