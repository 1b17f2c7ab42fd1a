// Package moves gathers the facts for [queues.Check], and lets no message move without it. The commands and the console
// reach triage's operations only through this package.
package moves
