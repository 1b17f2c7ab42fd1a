package management

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// Policies lists the policies and the operator policies, without the cost of a snapshot.
func (c *Client) Policies(ctx context.Context) ([]Policy, error) {
	var s Snapshot
	for _, endpoint := range listEndpoints {
		if !strings.HasSuffix(endpoint.path, "policies") {
			continue
		}
		if err := c.list(ctx, endpoint, &s); errors.Is(err, errDenied) {
			return nil, fmt.Errorf("%w: to list %s, user %q needs %s", broker.ErrPermission, endpoint.path, c.user, endpoint.grant)
		} else if err != nil {
			return nil, err
		}
	}
	return s.Policies, nil
}
