// Package holdfast handles the messages that a consumer cannot process. It retries them
// within limits, holds them through an outage, parks those that will never work, and
// loses none of them.
//
// You write a [Handler] that returns an error. The library does the rest:
//
//	rmq, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: os.Getenv("AMQP_URL")})
//	…
//	c, err := holdfast.NewConsumer(rmq, holdfast.ConsumerConfig{
//		Queue:       "orders.billing",
//		Handler:     charge,
//		HealthCheck: db.PingContext,
//		Concurrency: 8,
//		Policy:      holdfast.Policy{Timeout: 30 * time.Second},
//	})
//	…
//	err = c.Run(ctx) // runs until ctx ends, then drains and returns nil
//
// # Verdicts
//
// An error is retried, [Busy] means later, and [Park] means never. With a health check, an outage costs nothing:
// messages stay in the queue until the check passes.
//
// A retry waits outside the process, longer each time. [Policy] says what follows the last attempt. A parked message
// is kept for a person, with its error. [RetryAfter], [Discard], [Hold], [Await] and [Suspect] are for special cases.
//
// # What is promised
//
// A delivery is acknowledged only after its fate is durable: the handler has succeeded,
// or a copy is confirmed and routed elsewhere. Until then there is always a durable
// copy. Delivery is at least once, so handlers must be idempotent. docs/reference/guarantees.md
// lists what can be duplicated, and when.
//
// The package imports only the standard library and the packages below it, such as
// broker. Each driver is a package of its own.
package holdfast
