// Package optional has the optional methods of a driver and of its session, for order, partitions and the turns of refused messages.
package optional
