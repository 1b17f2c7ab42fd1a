package management

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/holdfast-mq/holdfast/broker"
)

// VirtualHosts returns the names of the virtual hosts that the user may see. If there are none, the error is of class
// [broker.ErrPermission].
func (c *Client) VirtualHosts(ctx context.Context) (names []string, err error) {
	var hosts []object
	err = c.get(ctx, "vhosts?columns=name", func(r *http.Response) error {
		return json.NewDecoder(r.Body).Decode(&hosts)
	})
	if err != nil && !errors.Is(err, errDenied) { // a refusal leaves hosts empty, and gets the error below
		return nil, err
	}
	for _, host := range hosts {
		if name := host.text("name"); name != "" {
			names = append(names, name)
		}
	}
	// A user who may see no host gets an empty list, which must not read as "all were deleted".
	if len(names) == 0 {
		return nil, fmt.Errorf("%w: the management API at %s shows no virtual host: check its URL, and give its user the tag monitoring", broker.ErrPermission, c.base.Host)
	}
	return names, nil
}
