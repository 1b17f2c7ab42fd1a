package optional

import "github.com/holdfast-mq/holdfast/broker"

// RabbitMQ takes the property user-id only from that user, so consumers trust it. These names let an export keep it.
const (
	// HeaderUserID has the property on a copy that another user has published.
	HeaderUserID = broker.HeaderPrefix + "user-id"

	// NativeUserID is its key in [broker.Stored].Native. Failure stores keep it, so it cannot be renamed.
	NativeUserID = "user-id"
)

// OriginalUserID is a value of [HeaderUserID] that RabbitMQ's driver publishes as the property, if it is logged in as that
// user. A plain string there never becomes the property, because any producer can write that header.
type OriginalUserID string
