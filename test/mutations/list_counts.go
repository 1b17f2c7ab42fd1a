package main

// countMutations make failed messages look fewer than they are, so that nobody replays them.
var countMutations = []mutation{
	{
		name: "count-leaves-out-held", part: looks,
		harm: "The commands count only the parked samples of a bug, and not its held messages.",
		file: "internal/operations/contents/count.go",
		from: "sum.AddFailed(t.failedInHold())",
		to:   "_ = t.failedInHold()",
		pkg:  "internal/operations/contents", test: "TestCount_has_one_number_of_failed_messages",
	},
	{
		name: "count-leaves-out-only-attempt", part: looks,
		harm: "A queue without retries has no failed messages, although they are held after their only attempt.",
		file: "capture.go",
		from: "d.Exhausted && d.Attempt == 1",
		to:   "false",
		pkg:  "test/consumer", test: "TestAHoldAfterTheOnlyAttemptIsAFailure",
	},
	{
		name: "count-unknown-is-none", part: looks,
		harm: "A queue whose held messages cannot be counted has no failed messages.",
		file: "internal/queues/failed_count.go",
		from: "if c.Failed == 0 && c.FailedAtLeast {",
		to:   "if c.Failed < 0 && c.FailedAtLeast {",
		pkg:  "internal/operations/contents", test: "TestCount_has_one_number_of_failed_messages",
	},
	{
		name: "count-reads-hold-at-a-cost", part: looks,
		harm: "Each count brings held messages closer to a delivery limit.",
		file: "internal/operations/contents/count_held.go",
		from: "q.Messages == 0, !q.AllowsSample(ctx):",
		to:   "q.Messages == 0:",
		pkg:  "internal/operations/contents", test: "TestCount_has_one_number_of_failed_messages",
	},
	{
		name: "read-ahead-without-consent", part: looks,
		harm: "Parked brings dead letters closer to their delivery limit, although it says that it has not looked at them.",
		file: "internal/operations/contents/read_ahead.go",
		from: " && q.Cost(ctx, listed.ReadKind()).AllowsExtraRead() {",
		to:   " {",
		pkg:  "internal/operations/contents", test: "TestReadAhead_reads_nothing_that_needs_consent",
	},
	{
		name: "finder-one-deadline", part: looks,
		harm: "The dead-letter queues at the end of a long list never alarm.",
		file: "internal/app/serve_finder.go",
		from: "f.count(ctx, found, timeout)",
		to:   "ctx, cancel := context.WithTimeout(ctx, timeout); defer cancel(); f.count(ctx, found, timeout)",
		pkg:  "internal/app", test: "TestFinder_counts_the_end_of_a_long_list",
	},
	{
		name: "finder-forgets-queues", part: looks,
		harm: "While the broker's list fails, serve counts no dead letters, and its console knows no queue.",
		file: "internal/app/serve_finder.go",
		from: "\t\tf.remember(found)\n",
		to:   "",
		pkg:  "internal/app", test: "TestFinder_forgets_no_queue_while_the_list_fails",
	},
	{
		name: "page-all-clear-before-count", part: looks,
		harm: "The console says that nothing has failed before it has counted the held messages.",
		file: "internal/rules/queuestate/failed.go",
		from: "parts.InHold = queues.CountFailed(incident.Unknown)",
		to:   "parts.InHold = queues.CountFailed(0)",
		pkg:  "console", test: "TestNoPageGivesTheAllClearWithoutACountOfHeldMessages",
	},
}
