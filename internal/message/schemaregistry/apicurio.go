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

// apicurio is Apicurio's own API. Its imitation of Confluent's knows only one of its two kinds of id.
type apicurio struct {
	api *sr.Client
	v2  bool
}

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

func (a apicurio) fetcher(path, contentSuffix string) fetcher {
	return func(ctx context.Context) (document, error) {
		var text []byte
		if err := a.api.Do(ctx, http.MethodGet, path+contentSuffix, nil, &text); err != nil {
			return document{}, err
		}
		d := document{format: sr.TypeProtobuf, text: string(text)}
		if json.Valid(text) { // a body with a JSON Schema needs no lookup
			d.format = sr.TypeAvro
		}
		var references []struct{ Name, GroupID, ArtifactID, Version string }
		err := a.api.Do(ctx, http.MethodGet, path+"/references", nil, &references)
		if answer, ok := errors.AsType[*sr.ResponseError](err); ok && answer.StatusCode == http.StatusNotFound {
			return d, nil // early versions have no references
		}
		for _, ref := range references {
			d.references = append(d.references, reference{ref.Name, a.byVersion(ref.GroupID, ref.ArtifactID, ref.Version)})
		}
		return d, err
	}
}
