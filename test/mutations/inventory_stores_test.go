package main

// Reasons that several places share.
const (
	onlyRelays       = "it deletes the record of a relay, and no row of the outbox"
	onlyIndex        = "it replaces a part of the search index, which is made from the messages"
	onlyMemos        = "it deletes sessions, tokens and other memos of the console"
	onlyTasks        = "it deletes a key from a map of running tasks"
	onlyServers      = "it deletes the record of a server"
	onlyMeasurements = "it deletes measurements of queues and consumers"
	onlySchema       = "it commits a change of the schema, and nothing is acknowledged for that"
)

var storeInventory = inventory{
	folders: []string{
		"store", "failures", "outbox", "inbox", "triage", "console",
		"cmd/holdfast/app", "cmd/holdfast/cli", "internal/database", "internal/operations", "internal/rules/queues", "internal/rules", "internal/database/sqldb",
	},
	brokenBy: map[string]string{
		"failures/erase.go Store.Erase":                                 "erase-removes-range",
		"failures/erase.go Store.EraseAsPreviewed":                      "erase-removes-range",
		"failures/mirror_plan.go mirrorSender.removeCopies":             "mirror-removes-other-letters",
		"failures/plan_held.go heldView.change":                         "held-refused-is-sent",
		"failures/plan_publisher.go storeSender.finish":                 "plan-removes-other-letters",
		"cmd/holdfast/cli/outboxcmd/inbox.go inboxPruneFlags.pruneEach": "prune-ignores-parked",
	},
	harmless: map[string]string{
		"internal/embedded/recovery.go Server.checkLoaded":                     "it removes the description of a stream without messages",
		"internal/embedded/recovery_backup.go backup.create":                   "it removes second links, before the server starts",
		"internal/embedded/recovery_streams.go storedStream.removeUnsafeIndex": "it removes an index, which the server makes again from the messages",

		"cmd/holdfast/cli/servecmd/console_folder.go hasEnded": "it releases the handle of a process",
		"console/page_park.go parkByHand":                      "it forgets a cached look",
		"store/postgres/leases.go Store.Yield":                 onlyRelays,
		"store/postgres/leases.go Store.Forget":                onlyRelays,
		"store/sqlite/leases.go Store.Yield":                   onlyRelays,
		"store/sqlite/leases.go Store.Forget":                  onlyRelays,

		"store/mysql/leases.go Store.Yield":               onlyRelays,
		"store/mysql/leases.go Store.Forget":              onlyRelays,
		"store/mysql/check.go relayGrants":                "its statements match no row",
		"store/mysql/list.go Store.Republish":             "it makes published rows pending again",
		"store/mysql/migrate.go Layout.downStatements":    "it drops the list of applied migrations",
		"store/mysql/poll_state.go pollState.forgetLanes": "it forgets which lanes a poll has seen",

		"failures/ingest_drain.go queueDrainer.probeFreeSpace":  "it deletes its own filler",
		"failures/ingest_parse.go renewFacts":                   onlyIndex,
		"failures/search_index.go saveSegment":                  onlyIndex,
		"failures/hold_request.go askHoldReader":                onlyMemos,
		"failures/plan_held.go pruneHeldItems":                  "it deletes a plan's record of held messages, which the broker has",
		"failures/memos.go Memos.Add":                           onlyMemos,
		"failures/memos.go Memos.Remove":                        onlyMemos,
		"failures/restore.go recordRestore":                     onlyMemos,
		"failures/mirror_read.go removeCopies":                  "it deletes temporary copies, whose originals are the broker's",
		"failures/plan_scheduler.go planScheduler.startAll":     onlyTasks,
		"failures/restore.go beginRestoreWarning":               onlyServers,
		"failures/restore_servers.go serverHistory.report":      onlyServers,
		"failures/restore_servers.go serverHistory.followOlder": onlyServers,
		"failures/server_incidents.go incidentWatcher.announce": "it prunes incidents, which hold no message",
		"failures/source_records.go sourceRecords.save":         onlyMeasurements,
		"console/queue_poller.go queuePoller.noteHolding":       onlyMeasurements,
		"failures/source_records.go pruneSources":               onlyMeasurements,
		"failures/source_states.go sourceQueues.SaveReplicas":   onlyMeasurements,

		"console/search_progress.go trackSearch":                  onlyTasks,
		"cmd/holdfast/cli/outboxcmd/outbox_status.go printStatus": "it only prints the word COMMIT",
		"cmd/holdfast/cli/help_main.go newHelpCommand":            "it only removes a command from the help",

		"internal/database/failuredb/dialect.go Delete":                        "it deletes what its callers choose, and each of them is a place",
		"internal/database/failuredb/journal.go Tx.ForgetOldServers":           onlyServers,
		"internal/database/failuredb/servers.go Tx.RemoveServer":               onlyServers,
		"internal/database/failuredb/settings.go Tx.DeleteSettings":            "it deletes notes and fillers",
		"internal/database/schema/legacy_version_table.go Set.dropVersionsSQL": "it drops the list of applied migrations",
		"internal/database/schema/lock.go Set.prepareSchema":                   onlySchema,
		"internal/database/schema/repair.go Set.upWithRepair":                  onlySchema,
	},
}
