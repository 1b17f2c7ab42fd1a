// Package queues decides what a queue is, and whether a move of messages is safe. The commands, the consoles, serve and
// the doctor ask it, and only render its answers.
//
// It imports no driver, and none of triage, failures and doctor, so that those can import it.
package queues
