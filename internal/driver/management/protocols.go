package management

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// Protocols returns the protocol of each connection to a virtual host that the user may see, such as "AMQP 0-9-1".
func (c *Client) Protocols(ctx context.Context, vhost string) (protocols []string, err error) {
	var connections []object
	err = c.get(ctx, "vhosts/"+url.PathEscape(vhost)+"/connections?columns=protocol", func(r *http.Response) error {
		return json.NewDecoder(r.Body).Decode(&connections)
	})
	for _, connection := range connections {
		protocols = append(protocols, connection.text("protocol"))
	}
	return protocols, err
}
