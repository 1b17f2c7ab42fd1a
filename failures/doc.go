// Package failures is the failure store. It keeps parked and dead-lettered messages in PostgreSQL or SQLite, groups
// those that failed for the same reason, and replays or discards them in bulk. Such a bulk operation is a [Plan].
//
// Start with [Store], which has the operations that people use. A [Server] does the work in the background: it takes
// messages out of queues, groups them, carries out plans, and collects receipts, in which consumers report what became
// of a replayed message. The two only meet in the database, so they may be in different processes.
//
// A [Mirror] offers most of these operations for messages that stay on the broker.
//
// Texts from messages may contain any character. Escape them before you show them.
package failures

// Some words recur in the code:
//
//	seq      the number of a stored message; numbers rise in the order of arrival
//	source   the queue in which a message has failed: see [Source]
//	place    the parked or dead-letter queue from which the store has taken it, also "drained queue": see [Place]
//	bin      the messages of one group that share their source, place and reason
//	copy     what a replay publishes for a stored message
//	item     one message in one plan: see [Item]
//	memo     a small record that expires: see [Memos]
//
// The files, by the start of their names:
//
//	store, settings, memos, audit   transactions and small records, on top of internal/database/failuredb
//	ingest                          from a queue into the store
//	group                           messages that failed for the same reason
//	message, search, filter         reading and finding messages
//	plan, trial                     making plans and carrying them out; plan.go has the order in which to read
//	hold, held                      finding the messages that wait on the broker after their last attempt
//	outcome                         what became of a replayed message
//	incidents, notification         what needs a person, and who is told
//	scope, team, redaction          who sees what
//	retention, erase, inbox         the policy, and removing data
//	restore, rescue                 a store that went back in time, or is damaged
//	status, warnings                whether all is well
//	source, queue_names             the states of source queues, and their names
//	server                          the background tasks
//	mirror                          a temporary copy of queues that keep their messages
