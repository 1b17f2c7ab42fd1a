// Package upgrade tests that stored data opens whole, as docs/run/upgrades.md promises.
//
// Each folder in testdata, except config, has what one version has written. Never change one after its release.
// site.zip has an embedded broker and SQLite. servers.zip has the same work on RabbitMQ and PostgreSQL.
// kafka.zip has topics, marks and a group's ledger. incident-*.zip have a failure store in the middle of an incident.
// steering-*.zip have a paused queue with its state, controls and replica. turn-*.zip have a refused message, and
// keyed-rabbitmq.zip has copies that keep their routing key. by-hand-*.zip have a message that holdfast park has
// parked, and on Kafka a replay topic. mysql.zip has an outbox and an inbox. watch.zip has the file of a serve without a store,
// and wave.zip has one during a wave of dead letters. renewed-rabbitmq.zip has a held message that was renewed.
// held-plan-*.zip have a plan with held messages, and hold-alarm.zip has an alarm about a hold and a learnt max wait.
// dead-letter-rabbitmq.zip, binary-property.zip and inferred.zip each have one message with a rare header.
// queue-names-*.zip have a failure store that knows a second spelling of a queue. kafka-in-place.zip has a ledger with a
// tail, and notes of every kind. strict-*.zip have the counts of a strict order. half-done.zip has messages whose handler
// has failed after its commit. kafka-pages.zip has a ledger with pages, which list records and tails.
package upgrade

//test:servers packages rabbitmq4 postgres mariadb busy
//test:slow kafka4
