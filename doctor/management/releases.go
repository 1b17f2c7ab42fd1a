package management

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/holdfast-mq/holdfast/topology"
)

// Releases returns the release of each consumer of a queue, or "" for one that names none.
func (c *Client) Releases(ctx context.Context, vhost, queue string) (releases []string, err error) {
	var q struct {
		Consumers []object `json:"consumer_details"`
	}
	err = c.get(ctx, "queues/"+url.PathEscape(vhost)+"/"+url.PathEscape(queue), func(r *http.Response) error {
		return json.NewDecoder(r.Body).Decode(&q)
	})
	for _, consumer := range q.Consumers {
		releases = append(releases, consumer.object("arguments").text(topology.ArgRelease))
	}
	return releases, err
}
