// Package failures is the failure store. It keeps parked and dead-lettered messages in PostgreSQL or SQLite, groups
// those that failed for the same reason, and replays them by plans.
//
// A [Store] has the operations that people use. A [Server] does the work in the background: it
// takes messages out of queues, groups them, carries out plans and collects receipts. They
// only meet in the database, so they may be in different processes.
//
// Texts from messages may contain any character. Escape them before you show them.
package failures
