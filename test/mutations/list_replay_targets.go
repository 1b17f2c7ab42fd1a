package main

// replayTargetMutations send a copy to the wrong readers, or to none.
var replayTargetMutations = []mutation{
	{
		name: "replay-topic-ignored", part: verbs,
		harm: "A replay reaches every group, although the one that failed reads its replay topic.",
		file: "broker/kafka/replay_topic.go",
		from: "return route.topic, nil",
		to:   "return src.topic, nil",
		pkg:  "test/moves", test: "TestHazards/kafka/kafka4/replay_topic_that_nobody_has_read/replay-safe",
	},
	{
		name: "replay-topic-unread", part: verbs,
		harm: "Copies go to a replay topic that the group has never read.",
		file: "broker/kafka/replay_topic.go",
		from: "case !group.hasPositionsIn(info):",
		to:   "case !group.hasPositionsIn(info) && false:",
		pkg:  "test/moves", test: "TestHazards/kafka/kafka4/replay_topic_that_nobody_has_read/replay",
	},
	{
		name: "replay-topic-left", part: verbs,
		harm: "Copies go to a replay topic to which the service no longer subscribes.",
		file: "broker/kafka/replay_topic.go",
		from: "(hidden != nil || group.members.include(src.topic))",
		to:   "hidden != nil",
		pkg:  "test/moves", test: "TestHazards/kafka/kafka4/replay_topic_that_the_service_has_left/replay",
	},
	{
		name: "replay-topic-counts-for-all", part: verbs,
		harm: "A copy in one group's replay topic keeps another group from getting its own.",
		file: "internal/operations/moves/copies.go",
		from: "t.Detour || t.ReplayTopic != \"\"",
		to:   "t.Detour",
		pkg:  "test/moves", test: "TestHazards/kafka/kafka4/replay_topics_of_two_groups/replay",
	},
	{
		name: "replay-topic-appears", part: verbs,
		harm: "Other groups lose their dead letters when a service adds its replay topic during a replay.",
		file: "internal/operations/moves/copies_remove.go",
		from: "now.ReplayTopic != \"\"",
		to:   "false",
		pkg:  "test/kafkaops", test: "TestReplayTopic_that_appears_after_the_preview_costs_no_group_its_letters/kafka4",
	},
	{
		name: "readers-only-by-commits", part: verbs,
		harm: "The preview leaves out a group that subscribes, and has committed nothing.",
		file: "broker/kafka/readers_describe.go",
		from: "topics = append(topics, m.topics...)",
		to:   "_ = m",
		pkg:  "test/kafkaops", test: "TestReaders_include_a_group_that_has_never_committed/kafka4",
	},
	{
		name: "yes-confirms-origin", part: verbs,
		harm: "A script sends a message to a queue that its producer has chosen.",
		file: "internal/cli/queuesession/origins.go",
		from: "case r.Yes || !r.StdinTerminal:",
		to:   "case false:",
		pkg:  "internal/cli", test: "TestReplay_takes_no_blind_yes_for_a_claimed_queue",
	},
}
