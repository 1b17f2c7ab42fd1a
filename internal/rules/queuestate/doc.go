// Package queuestate gives each source queue one state, from its broker's counters, its consumers' reports and its
// operators' settings. It has no clock or I/O. The failure store keeps its records, and the console and the command
// show its results.
//
// Start with [Queue.Observe], which adds a poll of the broker to a queue's record, and [Queue.Judge], which reads the
// state from that record. Nothing else in Holdfast judges whether a queue moves: the doctor and holdfast queue call
// [Watched.Diagnose]. The package uses these words:
//
//	serve     the monitoring server, "holdfast serve", which polls the brokers; several may share one failure store
//	replica   a consumer that sends reports to serve
//	wait      how long the oldest unfinished message has waited
//	max wait  the wait from which a queue is late; the code often calls it the limit
//	due       a problem is due once it has lasted long enough to be announced
//	hold      the messages that are still retried after their last attempt, or that a handler has postponed
//	wave      a run of new dead letters that alarms
package queuestate
