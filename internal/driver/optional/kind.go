package optional

// KindNamer is a driver that says which kind of broker it talks to, without connecting.
type KindNamer interface {
	// BrokerKind returns the kind's name for people, and the virtual host if the broker has those. Outbox relays of
	// different releases compare hashes of both, so a name must never change.
	BrokerKind() (kind, virtualHost string)
}

// KindSQS is the kind that the driver of SQS names.
const KindSQS = "Amazon SQS"
