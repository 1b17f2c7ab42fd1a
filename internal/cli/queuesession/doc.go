// Package queuesession turns the flags and operands of a command into queues and messages, on the broker or in a
// failure store that has drained them.
package queuesession
