// Package failures is the failure store. It keeps parked and dead-lettered messages in PostgreSQL or SQLite, groups
// those that failed for the same reason, and replays them by plans.
//
// A [Store] has the operations that people use. A [Server] does the work in the background: it
// takes messages out of queues, groups them, carries out plans and collects receipts. They
// only meet in the database, so they may be in different processes.
//
// Texts from messages may contain any character. Escape them before you show them.
package failures

// The files, by the start of their names:
//
//	store, settings, memos, audit   transactions and small records, on top of internal/database/failuredb
//	ingest                          from a queue into the store
//	group                           messages that failed for the same reason
//	message, search, filter         reading and finding messages
//	plan, trial                     making plans and carrying them out
//	outcome                         what became of a replayed message
//	incidents, notification         what needs a person, and who is told
//	scope, team, redaction          who sees what
//	retention, erase, inbox         the policy, and removing data
//	restore, rescue                 a store that went back in time, or is damaged
//	status, warnings                whether all is well
//	server                          the background tasks
//	mirror                          a temporary copy of queues that keep their messages
