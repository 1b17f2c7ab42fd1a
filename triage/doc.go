// Package triage implements an operator's actions on failed messages: list, find, replay, resume, discard,
// export and answer. The command line and the console only call these operations.
//
// Failed messages wait in a queue on the broker, which a [Place] names. That is a dead-letter queue, or one of
// Holdfast's own: the parked queue, for messages that a consumer has given up on, or the hold queue, from which they
// return after some minutes. The work queue in which a message has failed is its [Source]. Holdfast records each
// failure in headers of the message, which are called its capture ([broker.Capture]).
//
// Start with [List] and [Replay]. A [Selection] chooses the messages, and an [Outcome] counts what was done.
//
// Every operation is one scan of one queue by a [broker.Sifter]. So all of them keep its promise: a
// message is removed only after its copy was confirmed and routed, or its line was written to disk. If an
// operation is killed at any point, each message is in its queue, or at its destination, or in both. Run
// the operation again, and it continues where it ended.
//
// No operation sends a copy that is known to lose a message: see [RiskOptions]. If reading a queue makes RabbitMQ
// drop messages that cannot be put back, they are saved in a file: see [RescueTo].
//
// The package imports only the standard library, packages broker and store, and a few small internal
// packages.
package triage
