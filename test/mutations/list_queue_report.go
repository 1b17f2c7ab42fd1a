package main

var queueReportMutations = []mutation{
	{
		name: "report-unchecked-is-well", part: looks,
		harm: "The command queue says that nothing was found, although the doctor could not look.",
		file: "internal/operations/findings/report.go",
		from: "|| len(r.Checked) == 0 {",
		to:   "{",
		pkg:  "internal/cli", test: "TestQueue_prints_the_counts_if_the_doctor_is_refused",
	},
	{
		name: "report-short-watch-is-well", part: looks,
		harm: "A queue's traffic counts as checked after a watch that is too short to show rejected messages.",
		file: "internal/operations/findings/report_rabbitmq.go",
		from: "q.before == nil || q.watched() < minWatch:",
		to:   "q.before == nil:",
		pkg:  "internal/operations/findings", test: "TestForQueue_does_not_call_well_what_it_could_not_check",
	},
	{
		name: "report-hidden-alarms-are-well", part: looks,
		harm: "The broker's alarms count as checked for a user who may not see them.",
		file: "internal/operations/findings/report_rabbitmq.go",
		from: "if len(q.facts.RabbitMQ.Nodes) > 0 && !q.facts.RabbitMQ.Overview.StatsOff {",
		to:   "if !q.facts.RabbitMQ.Overview.StatsOff {",
		pkg:  "internal/operations/findings", test: "TestForQueue_does_not_call_well_what_it_could_not_check",
	},
	{
		name: "report-standing-is-well", part: looks,
		harm: "The command queue says that nothing was found below a partition that stands still.",
		file: "internal/operations/findings/report.go",
		from: "len(r.Lagging) > 0 ||",
		to:   "",
		pkg:  "internal/operations/findings", test: "TestForQueue_states_a_lag_that_is_no_finding",
	},
	{
		name: "report-old-poll-is-well", part: looks,
		harm: "A queue's page shows the doctor's last good poll as the present, while the broker does not answer.",
		file: "console/queue_report.go",
		from: "case i >= 0 && doctorPolls[i].Err != nil:",
		to:   "case i >= 0 && doctorPolls[i].Err != nil && false:",
		pkg:  "console", test: "TestQueuePage_has_the_doctors_report_only_for_those_who_see_all_queues",
	},
	{
		name: "report-shown-to-a-team", part: console,
		harm: "A team reads the doctor's findings in full, which name the queues and clients of other teams.",
		file: "console/page_queue.go",
		from: "if rc.scopedStore.Whole() {",
		to:   "if true {",
		pkg:  "console", test: "TestQueuePage_has_the_doctors_report_only_for_those_who_see_all_queues",
	},
}
