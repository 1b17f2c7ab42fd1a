// Package holdfast handles the messages that a consumer cannot process. It retries them
// within limits, holds them through an outage, parks those that will never work, and
// loses none of them.
//
// You write a [Handler] that returns an error. The library does the rest:
//
//	rmq, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: os.Getenv("AMQP_URL")})
//	…
//	c, err := holdfast.NewConsumer(rmq, holdfast.ConsumerConfig{
//		Queue:   "orders.billing",
//		Handler: charge,
//	})
//	…
//	err = c.Run(ctx) // runs until ctx ends, then drains and returns nil
//
// # Verdicts
//
// An error can carry a verdict, which says what happens to the message. An error without one retries the message
// on the backoff schedule of the [Policy]: it waits outside the process, longer each time, and is parked after the
// last attempt. [Hold] says that nothing is wrong with the message. It comes back by itself and spends no attempt.
// [Await] says the same of all messages: the consumer takes none until their dependency answers. [Park] keeps the
// message for a person at once. [Discard] drops it.
//
// # What is promised
//
// A delivery is acknowledged only after its fate is durable: the handler has succeeded,
// or a copy is confirmed and routed elsewhere. Until then there is always a durable
// copy. Delivery is at least once, so handlers must be idempotent. docs/guarantees.md
// lists what can be duplicated, and when.
//
// The package imports only the standard library and the packages below it, such as
// broker. Each driver is a package of its own.
package holdfast
