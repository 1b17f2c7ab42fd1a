// Package rabbitmq is the RabbitMQ driver of Holdfast, for classic and quorum
// sources, on RabbitMQ 3.10 and later.
//
// It consumes on one connection and publishes on another, so that a blocked publisher never stops an acknowledgement. On
// a third it checks whether idle quorum queues still have their majority. A message that failed is copied (confirmed,
// mandatory, persistent) before the original is acknowledged. Opening a session declares the queues where copies wait:
//
//	<ns>                      direct exchange; delay queues, hold and parked queues are bound to it
//	<ns>.return               direct exchange that leads back to each source queue
//	<ns>.unrouted             where copies go whose source queue is gone
//	<ns>.retry.<ms>.<queue>   one delay queue of a source; <ns>.retry.<ms> for those that are server-named
//	<queue>.hold              held messages
//	<queue>.parked            parked messages, or one shared <ns>.parked
//
// A copy returns with the queue's name as its routing key. With keep_routing_key=true in the URL it has its original key,
// and takes the way through <ns>.retry.<ms>-keyed.<queue> and <ns>.return-keyed.<queue>.
//
// The default exchange is used for replies, and for an outlet without a
// destination. Nothing is added to a source queue but bindings.
package rabbitmq
