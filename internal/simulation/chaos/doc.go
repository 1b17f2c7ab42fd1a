// Package chaos is holdfast chaos: it causes faults while consumers work, and then looks for every
// message by its id. docs/dev/chaos.md says what it promises.
//
// A run has a sandbox: its own queues on the user's broker. Its consumers are child processes, each behind
// a fault proxy. They report every call of their handler to the run's ledger.
package chaos
