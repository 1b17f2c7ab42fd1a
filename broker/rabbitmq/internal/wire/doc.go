// Package wire sits between the network and the AMQP 0.9.1 client. [Socket] adds timeouts and write
// batching, [FrameSanitizer] rewrites headers that the client cannot read, and [ToTable] and
// [TableSize] convert and measure field tables.
package wire
