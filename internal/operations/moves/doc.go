// Package moves keeps an operator from losing, repeating or misrouting messages. A "move" is a replay, a discard, an
// import or a similar operation on many messages. The rules are in [queues.Check]. This package gathers the facts for
// them, and applies them before each message moves. The commands and the console move messages through this package,
// and not by calling package triage directly.
//
// Start with [Checker], and then [Checker.Replay].
package moves
