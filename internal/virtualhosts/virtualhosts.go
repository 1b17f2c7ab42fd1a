// Package virtualhosts lets serve list RabbitMQ's virtual hosts with the client of doctor/management, without adding a
// public name to that package.
package virtualhosts

import "context"

// List returns the virtual hosts that the user of a management URL may see. Importing doctor/management sets it.
var List func(ctx context.Context, managementURL string) ([]string, error)
