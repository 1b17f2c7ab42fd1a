package main

// The parts of Holdfast.
const (
	consumer = "The consumer"
	rabbit   = "The RabbitMQ driver"
	drivers  = "Other drivers"
	verbs    = "The operator's verbs"
	outbox   = "The outbox"
	inbox    = "The inbox"
	store    = "The failure store"
	plans    = "Plans"
	console  = "Access to the console"
	sidecar  = "The sidecar"
)

// mutations are chosen from docs/guarantees.md and the laws, before anybody looks for a test. One that survives stays in
// the list, and gets a test. Keep each small: a program that does not work at all would fail any test.
var mutations = []mutation{
	{
		name: "count-in-memory", part: consumer,
		harm: "It counts attempts in the memory of each consumer, so a second consumer starts again at 1.",
		file: "job.go",
		from: "func (s *consumerSession) newJob(delivery broker.Delivery) *job {",
		to: `var seen, seenLock = map[[2]any]int{}, make(chan bool, 1)

func (s *consumerSession) newJob(delivery broker.Delivery) *job {
	key := [2]any{s.consumer, delivery.Message().ID}
	seenLock <- true
	seen[key]++
	delivery.Message().Attempt = min(delivery.Message().Attempt, seen[key])
	<-seenLock`,
		pkg: "test/conformance", test: "TestMemory/consumer/two_consumers_share_one_budget",
	},
	{
		name: "no-crash-bound", part: consumer,
		harm: "It runs a message that kills the process again and again.",
		file: "decide.go",
		from: "case f.crashes >= p.Crashes, f.brokerCounts",
		to:   "case f.brokerCounts",
		pkg:  ".", test: "TestAdmit",
	},
	{
		name: "stop-spends-attempt", part: consumer,
		harm: "It charges an attempt when a stop cuts a handler off.",
		file: "job.go",
		from: "j.input.stopping = s.consumer.handlerCtx.Err() != nil",
		to:   "",
		pkg:  "test/conformance", test: "TestMemory/consumer/a_handler_cut_off_after_the_grace_is_released",
	},
	{
		name: "panic-is-success", part: consumer,
		harm: "It acknowledges a message whose handler has panicked.",
		file: "job.go",
		from: "err = &PanicError{Value: v, Stack: debug.Stack()}",
		to:   "_ = debug.Stack()",
		pkg:  "test/conformance", test: "TestMemory/failures/a_panic_with_text_parks_like_any_other",
	},
	{
		name: "suspects-together", part: consumer,
		harm: "It runs a suspect beside innocent messages, which are charged for its crashes.",
		file: "dispatcher.go",
		from: "case d.crashes.isSuspect(j):\n\t\treturn flowIsolated",
		to:   "",
		pkg:  "test/consumer", test: "TestSuspectsRunAlone",
	},
	{
		name: "ack-before-publish", part: rabbit,
		harm: "It acknowledges the original before it publishes the copy.",
		file: "broker/rabbitmq/consume_settle.go",
		from: "publish(&publishRequest{exchange: exchange, key: key, msg: m, size: size + len(m.Body), done: notify})",
		to:   "notify(nil); publish(&publishRequest{exchange: exchange, key: key, msg: m, size: size + len(m.Body), done: func(error) {}})",
		pkg:  "test/rabbitmq", test: "TestDeletedTopology/rabbitmq4/quorum",
	},
	{
		name: "ignore-return", part: rabbit,
		harm: "It takes a copy for stored although the broker has returned it.",
		file: "broker/rabbitmq/publish_pipeline.go",
		from: "p.returned[seq] = r.ReplyText",
		to:   "_ = seq",
		pkg:  "broker/rabbitmq", test: "TestPublisherOutcomes",
	},
	{
		name: "wrong-confirm", part: rabbit,
		harm: "It credits the oldest confirm to every copy that is confirmed with it.",
		file: "broker/rabbitmq/publish_pipeline.go",
		from: "f.request.done(p.outcome(f))",
		to:   "f.request.done(p.outcome(&p.unconfirmed[0]))",
		pkg:  "broker/rabbitmq", test: "TestPublisherReportsOutcomesInOrder",
	},
	{
		name: "trust-forged-header", part: rabbit,
		harm: "It believes the counts and the origin that a producer has written into the headers.",
		file: "broker/rabbitmq/message.go",
		from: "if l.viaOwnExchange || l.capture == nil {",
		to:   "if true {",
		pkg:  "broker/rabbitmq", test: "TestVerifyCapture",
	},
	{
		name: "ack-covers-running", part: rabbit,
		harm: "It sends a multiple acknowledgement that covers a message whose handler still runs.",
		file: "broker/rabbitmq/consume_acks.go",
		from: "low = a.unsettledTags[0]",
		to:   "",
		pkg:  "broker/rabbitmq", test: "TestAcker",
	},
	{
		name: "transient-copy", part: rabbit,
		harm: "It publishes copies that a restart of the broker can lose.",
		file: "broker/rabbitmq/message.go",
		from: "DeliveryMode: amqp.Persistent",
		to:   "DeliveryMode: amqp.Transient",
		pkg:  "broker/rabbitmq", test: "TestCopyKeepsProperties",
	},
	{
		name: "refusal-is-stored", part: drivers,
		harm: "It acknowledges the original although JetStream has refused the copy.",
		file: "broker/jetstream/settle.go",
		from: `return fmt.Errorf("jetstream: stream %s did not take the copy: %w: %w", stream, broker.ErrRefused, ack.Error)`,
		to:   "return nil",
		pkg:  "broker/jetstream", test: "TestPublishResult",
	},
	{
		name: "ack-after-unknown", part: drivers,
		harm: "It acknowledges the original although SQS, Pub/Sub or RocketMQ never confirmed the copy.",
		file: "internal/driver/lease/delivery.go",
		from: "case err == nil:\n\t\t\td.copied =",
		to:   "case err == nil || errors.Is(err, broker.ErrUnknown):\n\t\t\td.copied =",
		pkg:  "internal/driver/lease", test: "TestACopyComesBeforeTheAcknowledgement",
	},
	{
		name: "replay-removes-uncopied", part: verbs,
		harm: "A replay on RabbitMQ removes a message whose copy has failed.",
		file: "broker/rabbitmq/scan_run.go",
		from: "if err == nil {\n\t\t\ts.remove(c.parts,",
		to:   "if true {\n\t\t\ts.remove(c.parts,",
		pkg:  "test/rabbitmq", test: "TestSiftGoesOnAfterCopiesThatFail/rabbitmq4/classic",
	},
	{
		name: "discard-uncounted", part: verbs,
		harm: "A discard drops more than the messages that the operator has agreed to.",
		file: "triage/queue_scan.go",
		from: "if p.Counted != nil && !p.Counted.take(m) {",
		to:   "if false {",
		pkg:  "triage", test: "TestDiscard_of_counted_messages_that_have_equals",
	},
	{
		name: "print-password", part: verbs,
		harm: "It prints the URL of a server with its password.",
		file: "internal/connection/address/address.go",
		from: `return u.Scheme + "://" + u.Host`,
		to:   `return u.Scheme + "://" + strings.TrimPrefix(u.User.String()+"@", "@") + u.Host`,
		pkg:  "internal/connection/address", test: "TestParseAcceptsValidURLs",
	},
	{
		name: "skip-lease-token", part: outbox,
		harm: "PostgreSQL records the outcome of a row without checking the token of its lease.",
		file: "store/postgres/claim.go",
		from: "(lane, token) IN (SELECT lane, token FROM lease)",
		to:   "lane IN (SELECT lane FROM lease)",
		pkg:  "test/postgres", test: "TestSuite/lease/a_new_lease_records_nothing_that_the_old_one_claimed",
	},
	{
		name: "publish-after-lease", part: outbox,
		harm: "A relay goes on publishing after its lease has ended.",
		file: "outbox/batch.go",
		from: "case !b.lanes[f.row.Lane].mayPublish(b.relay.now()):",
		to:   "case false:",
		pkg:  "outbox", test: "TestRelays/one_that_was_away_publishes_and_records_nothing_under_a_lost_lease",
	},
	{
		name: "unrouted-is-published", part: outbox,
		harm: "A row that no queue has taken counts as published.",
		file: "outbox/decide.go",
		from: "return effectRefused, store.ClassUnrouted",
		to:   "return effectDone, store.ClassNone",
		pkg:  "outbox", test: "TestRelay/a_row_that_no_queue_takes_waits_with_its_key_and_fails_in_the_end",
	},
	{
		name: "record-before-effect", part: inbox,
		harm: "`After` writes the record before the effect, so a failure in between loses the effect.",
		file: "inbox/after.go",
		from: "if err := fn(inner); err != nil {",
		to: `result, recordErr := recordApplied(ctx, in, h)
if err := fn(inner); err == nil && !run.aside.Load() {
	return result, recordErr
} else if err != nil {`,
		pkg: "inbox", test: "TestAfter_records_nothing_of_a_failure",
	},
	{
		name: "aside-stays-recorded", part: inbox,
		harm: "`Once` keeps the record of a message that was set aside, so it is skipped when it comes back.",
		file: "inbox/once.go",
		from: "err := tx.ForgetInbox(ctx, consumer, id.Message);",
		to:   "err := error(nil);",
		pkg:  "inbox", test: "TestSetAside_inside_is_not_handled",
	},
	{
		name: "remove-uncommitted", part: store,
		harm: "It removes messages from the broker although the database has not committed them.",
		file: "failures/ingest_drain.go",
		from: "return d.tasks.RetryUntilDone(ctx, d.task(), func() error {",
		to:   "return func(keep func() error) error { d.tasks.RecordResult(d.task(), keep()); return nil }(func() error {",
		pkg:  "test/failures", test: "TestServer_loses_nothing_and_complains_while_the_database_is_gone",
	},
	{
		name: "drop-twin", part: store,
		harm: "It drops a new message because it has an equal one already.",
		file: "failures/ingest.go",
		from: `return a.Redelivered || a.overtaken || a.Ref != ""`,
		to:   "return true",
		pkg:  "test/failures", test: "TestStore_drops_a_second_delivery_only_if_it_is_certain/sqlite",
	},
	{
		name: "trial-never-stops", part: plans,
		harm: "A replay goes on although the messages of its trial fail again.",
		file: "failures/trial.go",
		from: `p.enterStage(t, Stopped, systemActf("%d of %d %s: %s", r.Failed, r.Sent, r.failurePhrase(), r.Error), "stopped")`,
		to:   `p.enterStage(t, Running, systemAct, "passed its trial")`,
		pkg:  "test/failures", test: "TestPlan_stops_after_one_message_while_the_bug_remains/sqlite",
	},
	{
		name: "news-without-secret", part: plans,
		harm: "It believes news of a replayed message from somebody who lacks the secret of its plan.",
		file: "failures/outcome.go",
		from: " && p.Secret == id.secret",
		to:   "",
		pkg:  "test/failures", test: "TestPlan_ignores_forged_receipts/sqlite",
	},
	{
		name: "self-approval", part: plans,
		harm: "The author of a plan can approve it, if somebody else has started it.",
		file: "failures/plan_control.go",
		from: "strings.EqualFold(by.By, p.Author) || ",
		to:   "",
		pkg:  "test/failures", test: "TestPlan_is_approved_by_neither_its_author_nor_its_starter/sqlite",
	},
	{
		name: "skip-console-token", part: console,
		harm: "It lets a program in with any bearer token.",
		file: "console/auth.go",
		from: "return a.authenticateBearer(r.Context(), strings.TrimSpace(secret))",
		to: `if p, err := a.authenticateBearer(r.Context(), strings.TrimSpace(secret)); err == nil || len(a.Tokens) == 0 {
	return p, err
}
return a.authenticateToken(digest(a.Tokens[0].Secret))`,
		pkg: "console", test: "TestOnlyAKnownTokenLetsAProgramIn",
	},
	{
		name: "all-queues", part: console,
		harm: "A role for some queues shows and changes the messages of all queues.",
		file: "console/request.go",
		from: "rc.scoped = rc.storeFor(r.role)",
		to:   "rc.scoped = rc.Store",
		pkg:  "test/console", test: "TestARoleIsLimitedToItsQueues",
	},
	{
		name: "follow-redirect", part: sidecar,
		harm: "It follows a redirect, and takes the 200 of a login page for success.",
		file: "internal/cli/sidecar/http_pool.go",
		from: "return http.ErrUseLastResponse",
		to:   "return nil",
		pkg:  "internal/cli/sidecar", test: "TestHTTP_does_not_follow_redirects",
	},
	{
		name: "signal-is-done", part: sidecar,
		harm: "It acknowledges a message whose command was killed by a signal.",
		file: "internal/cli/sidecar/exec.go",
		from: "case !exit.Exited():",
		to:   "case !exit.Exited():\nreturn nil",
		pkg:  "internal/cli/sidecar", test: "TestExec_maps_the_end_to_a_verdict",
	},
}
