package optional

// ConsumerExpecter is a driver that tells the queues of this process from those of others, even before they are attached.
type ConsumerExpecter interface {
	// ExpectConsumer notes that this process has a consumer for the queue. It does not connect.
	ExpectConsumer(queue string)
}
