package management

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/holdfast-mq/holdfast/topology"
)

// Releases returns, for each consumer of a queue, the version of its service, which a Holdfast consumer announces in a
// consumer argument. The entry is "" for a consumer that announces none.
func (c *Client) Releases(ctx context.Context, vhost, queue string) (releases []string, err error) {
	details, err := c.consumerDetails(ctx, vhost, queue)
	for _, consumer := range details {
		releases = append(releases, consumer.object("arguments").text(topology.ArgRelease))
	}
	return releases, err
}

// Consumers returns the consumers of one queue, with only their VHost, Queue and Tag. A new consumer shows some seconds
// late.
func (c *Client) Consumers(ctx context.Context, vhost, queue string) (consumers []Consumer, err error) {
	details, err := c.consumerDetails(ctx, vhost, queue)
	for _, consumer := range details {
		consumers = append(consumers, Consumer{VHost: vhost, Queue: queue, Tag: consumer.text("consumer_tag")})
	}
	return consumers, err
}

func (c *Client) consumerDetails(ctx context.Context, vhost, queue string) ([]object, error) {
	var q struct {
		Consumers []object `json:"consumer_details"`
	}
	err := c.get(ctx, "queues/"+url.PathEscape(vhost)+"/"+url.PathEscape(queue), func(r *http.Response) error {
		return json.NewDecoder(r.Body).Decode(&q)
	})
	return q.Consumers, err
}
