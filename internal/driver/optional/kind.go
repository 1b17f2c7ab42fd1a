package optional

// KindNamer is a driver that says which kind of broker it talks to, without connecting.
type KindNamer interface {
	// BrokerKind returns the kind's name for people, and the virtual host if the broker has those. An outbox stores
	// both, so a name must never change.
	BrokerKind() (kind, virtualHost string)
}

// The kinds that code outside their drivers must know.
const (
	KindRabbitMQ = "RabbitMQ"
	KindSQS      = "Amazon SQS"

	// KindCustom stands for every publisher that is no [KindNamer].
	KindCustom = "custom"
)

// Kinds lists the kinds of all drivers, for people to choose from.
var Kinds = []string{KindRabbitMQ, "Kafka", "NATS", KindSQS, "Google Cloud Pub/Sub", "RocketMQ", "the embedded broker", KindCustom}
