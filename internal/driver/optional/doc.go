// Package optional has the optional methods of a driver and of its session, for order, partitions, takeovers, parked queues and the turns of
// refused messages, and those of an embedded server.
package optional
