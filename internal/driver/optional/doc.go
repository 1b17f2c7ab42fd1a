// Package optional has the optional methods of a driver and of its session, for order and for partitions.
package optional
