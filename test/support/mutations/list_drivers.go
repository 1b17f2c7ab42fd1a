package main

var rabbitMQMutations = []mutation{
	{
		name: "ack-before-publish",
		harm: "It acknowledges the original before it publishes the copy.",
		in:   "broker/rabbitmq",
		from: "publish(&publishRequest{exchange: exchange, key: key, msg: m, size: size + len(m.Body), done: notify})",
		to:   "notify(nil); publish(&publishRequest{exchange: exchange, key: key, msg: m, size: size + len(m.Body), done: func(error) {}})",
		pkg:  "test/brokers/conformance", test: "TestNoLossOnRabbitMQ/rabbitmq4/unrouted/settling_keeps_the_original",
	},
	{
		name: "ignore-return",
		harm: "It takes a copy for stored although the broker has returned it.",
		in:   "broker/rabbitmq",
		from: "p.returned[seq] = r.ReplyText",
		to:   "_ = seq",
		pkg:  "broker/rabbitmq", test: "TestPublisherOutcomes",
	},
	{
		name: "ack-covers-running",
		harm: "It sends a multiple acknowledgement that covers a message whose handler still runs.",
		in:   "broker/rabbitmq",
		from: "firstUnsettled = a.unsettledTags[0]",
		to:   "",
		pkg:  "broker/rabbitmq", test: "TestAcker",
	},
	{
		name: "transient-copy",
		harm: "It publishes copies that a restart of the broker can lose.",
		in:   "broker/rabbitmq",
		from: "Priority: raw.priority, DeliveryMode: amqp.Persistent",
		to:   "Priority: raw.priority, DeliveryMode: amqp.Transient",
		pkg:  "broker/rabbitmq", test: "TestCopyKeepsProperties",
	},
	{
		name: "rabbitmq-nack-is-confirm",
		harm: "It takes a negative confirm for a positive one.",
		in:   "broker/rabbitmq",
		from: "case pending.confirm.Acked():",
		to:   "case pending.confirm != nil:",
		pkg:  "broker/rabbitmq", test: "TestPublisherOutcomes",
	},
	{
		name: "replay-removes-uncopied",
		harm: "A replay removes a message whose copy has failed.",
		in:   "broker/rabbitmq",
		from: "if err == nil {\n\t\t\ts.remove(c.parts,",
		to:   "if true { s.remove(c.parts,",
		pkg:  "test/brokers/conformance", test: "TestNoLossOnRabbitMQ/rabbitmq4/refused/a_replay_keeps_the_parked_message",
	},
	{
		name: "look-returns-at-limit",
		harm: "A scan gives a message back at its limit, and the broker deletes it.",
		in:   "broker/rabbitmq",
		from: "s.replaceNearLimit(s.cleanupCtx)",
		to:   "nil",
		pkg:  "test/commands/readonly", test: "TestSampleCells/rabbitmq4.2/limit/parked/parked-by-name",
	},
}

var kafkaMutations = []mutation{
	{
		name: "kafka-ack-after-refusal",
		harm: "It commits a record whose copy was refused.",
		in:   "broker/kafka",
		from: "case err == nil:\n\t\td.acknowledge(w)",
		to:   "case err == nil, errors.Is(err, broker.ErrRefused): err = nil; d.acknowledge(w)",
		pkg:  "test/brokers/kafka", test: "TestNoLoss/kafka4/refused/settling_keeps_the_original",
	},
	{
		name: "kafka-revoke-settles",
		harm: "A rebalance commits a record whose handler still runs.",
		in:   "broker/kafka",
		from: "s.recall((*delivery).revoked)",
		to:   "s.recall(func(d *delivery) bool { d.entry.settled = d.revoked(); return d.revoked() })",
		pkg:  "test/brokers/kafka", test: "TestRebalance_takes_a_record_from_a_handler_that_is_too_slow/kafka4",
	},
	{
		name: "kafka-advance-past-waiting",
		harm: "A commit passes a record that still waits in the buffer.",
		in:   "broker/kafka",
		from: "frontier = p.waiting[first].offset",
		to:   "frontier = p.waiting[first].offset + 1",
		pkg:  "broker/kafka", test: "TestPartition_commits_exactly_what_happened",
	},
	{
		name: "kafka-page-is-overtaken",
		harm: "A record runs although an earlier one of its key waits in a page.",
		in:   "broker/kafka",
		from: "return k != nil && k.first() < e.offset",
		to:   "return k != nil && false",
		pkg:  "broker/kafka", test: "TestPages_lose_repeat_and_reorder_nothing_and_stop_no_healthy_key",
	},
	{
		name: "kafka-commit-passes-pages",
		harm: "The committed offset passes the records in pages, so they are lost with a page.",
		in:   "broker/kafka",
		from: "offset = min(lowest, restOffset)",
		to:   "offset = restOffset",
		pkg:  "broker/kafka", test: "TestPages_lose_repeat_and_reorder_nothing_and_stop_no_healthy_key",
	},
	{
		name: "kafka-truncation-skips",
		harm: "After a truncated log it skips the new records at the old offsets.",
		in:   "broker/kafka",
		from: "p.next = min(p.next, offset)",
		to:   "",
		pkg:  "broker/kafka", test: "TestPartition_delivers_what_replaces_a_truncated_log",
	},
	{
		name: "id-kafka-copy-keeps-key",
		harm: "Kafka's copies keep their record's key, so compaction keeps one.",
		in:   "broker/kafka",
		from: "[]byte(rand.Text())",
		to:   "append([]byte(rand.Text()[:0]), r.key...)",
		pkg:  "broker/kafka", test: "TestCompactionKeepsEachCopyOfARecord",
	},
}

var jetStreamMutations = []mutation{
	{
		name: "refusal-is-stored",
		harm: "It acknowledges the original although JetStream has refused the copy.",
		in:   "broker/jetstream",
		from: `return fmt.Errorf("jetstream: stream %s did not take the copy: %w: %w", stream, broker.ErrRefused, ack.Error)`,
		to:   "return nil",
		pkg:  "broker/jetstream", test: "TestPublishResult",
	},
	{
		name: "jetstream-copy-id-lacks-consumer",
		harm: "Two consumers' copies of a message share an id, so the server drops the second.",
		in:   "broker/jetstream",
		from: "return string(append(id, d.session.source.created...))",
		to:   "return string(id)",
		pkg:  "broker/jetstream", test: "TestID",
	},
	{
		name: "jetstream-stop-acks",
		harm: "A stop acknowledges the unsettled messages.",
		in:   "broker/jetstream",
		from: "d.raw.Reply, ackNak",
		to:   "d.raw.Reply, ackDone",
		pkg:  "test/brokers/conformance", test: "TestNoLossOnJetStream/neighbours/a_stop_keeps_unsettled_messages",
	},
	{
		name: "jetstream-replay-removes-uncopied",
		harm: "A replay removes a parked message whose copy was refused.",
		in:   "broker/jetstream",
		from: "err := outcome()",
		to:   "err := outcome(); if !scheduled { return nil }",
		pkg:  "test/brokers/conformance", test: "TestNoLossOnJetStream/refused/a_replay_keeps_the_parked_message",
	},
}

var sqsMutations = []mutation{
	{
		name: "sqs-failed-entry-is-stored",
		harm: "It takes a failed entry of a batch for stored.",
		in:   "broker/awssqs",
		from: "r.set(f.Id, sendEntryError(f))",
		to:   "r.succeeded(f.Id)",
		pkg:  "test/brokers/awssqs", test: "TestNoLoss/entry_refused/a_publisher_reports_it",
	},
	{
		name: "sqs-settle-ignores-copy",
		harm: "It deletes the original whatever became of the copy.",
		in:   "broker/awssqs",
		from: "c.done(err)",
		to:   "c.done(nil)",
		pkg:  "test/brokers/awssqs", test: "TestNoLoss/refused/settling_keeps_a_returned_copy",
	},
}

var pubSubMutations = []mutation{
	{
		name: "pubsub-unsent-half-confirmed",
		harm: "When the first half of a split request fails, the second half is confirmed without being sent.",
		in:   "broker/gcppubsub",
		from: "indexes = indexes[half:]",
		to:   "indexes = indexes[:half]",
		pkg:  "broker/gcppubsub", test: "TestSplitRequest_confirms_no_unsent_message",
	},
	{
		name: "pubsub-settle-ignores-copy",
		harm: "It acknowledges the original whatever became of the copy.",
		in:   "broker/gcppubsub",
		from: "instance, err := verifier.send(t.sessionCtx, m)",
		to:   "instance, _ := verifier.send(t.sessionCtx, m)",
		pkg:  "test/brokers/gcppubsub", test: "TestNoLoss/refused/settling_keeps_the_original",
	},
}

var rocketMQMutations = []mutation{
	{
		name: "rocketmq-unflushed-is-stored",
		harm: "It takes a copy for stored that the broker could not write to its disk.",
		in:   "broker/rocketmq",
		from: "case err == nil:",
		to:   "case err == nil, code == codeFlushDisk:",
		pkg:  "broker/rocketmq", test: "TestPublishResult",
	},
	{
		name: "rocketmq-settle-ignores-copy",
		harm: "It acknowledges the original whatever became of the copy.",
		in:   "broker/rocketmq",
		from: "done(publishResult(topic, err))",
		to:   "done(nil)",
		pkg:  "broker/rocketmq", test: "TestNoLoss_when_the_broker_refuses_a_copy",
	},
}

var otherDriverMutations = []mutation{
	{
		name: "memory-ack-after-refusal",
		harm: "It acknowledges the original although no queue took the copy.",
		in:   "broker/membroker",
		from: "p.fate == broker.FateDone && errors.Is(err, broker.ErrUnrouted)",
		to:   "errors.Is(err, broker.ErrUnrouted)",
		pkg:  "broker/membroker", test: "TestConformance/full/park/a_missing_parked_queue_keeps_the_original",
	},
	{
		name: "ack-after-unknown",
		harm: "It acknowledges the original although SQS, Pub/Sub or RocketMQ never confirmed the copy.",
		in:   "internal/driver/lease",
		from: "case err == nil:\n\t\t\td.copied =",
		to:   "case err == nil || errors.Is(err, broker.ErrUnknown): d.copied =",
		pkg:  "internal/driver/lease", test: "TestACopyComesBeforeTheAcknowledgement",
	},
	{
		name: "move-removes-unconfirmed",
		harm: "A move removes a message whose copy has an unknown outcome.",
		in:   "internal/driver/sift",
		from: "return err == nil",
		to:   "return err == nil || errors.Is(err, broker.ErrUnknown)",
		pkg:  "internal/driver/sift", test: "TestMoverFinishesItsWindowAfterAnUnknownOutcome",
	},
	{
		name: "drain-removes-prefetched",
		harm: "A drain also removes the messages that it has fetched for the next batch.",
		in:   "internal/driver/sift",
		from: "d.unacked[:used])",
		to:   "d.unacked)",
		pkg:  "internal/driver/sift", test: "TestDrain_removes_only_what_was_kept_and_shows_a_ref_once",
	},
	{
		name: "watermill-nack-is-done",
		harm: "A Nack counts as a success.",
		in:   "contrib/hfwatermill",
		from: "return *call.failure.Load()",
		to:   "return nil",
		pkg:  "contrib/hfwatermill", test: "TestFailuresAreParkedWithTheirCause",
	},
	{
		name: "embedded-stream-not-put-back",
		harm: "A stream that the server could not open stays deleted.",
		in:   "internal/embedded",
		from: "if err := linkFile(s.path(name), b.path(s.name, name)); err != nil {",
		to:   `if err := linkFile(s.path(name), b.path(s.name, name+".x")); err != nil {`,
		pkg:  "internal/embedded", test: "TestRecovery_puts_back_a_stream_after_a_kill_during_the_start",
	},
}
