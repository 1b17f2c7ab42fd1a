// Package partitioned has the optional methods of a driver's session that owns partitions of its source.
package partitioned

// Reserver is a session that must store a count before each delivery, and is faster if it may do so before the message exists.
type Reserver interface {
	// AllowReservations lets it. One crash can then count against a message that was never delivered, or that succeeded just
	// before. The outcome of an acknowledgement can come late, unless the order is strict.
	AllowReservations()
}
