// Package queuestate gives each source queue one state, from its broker's counters, its consumers' reports and its operators'
// settings. It has no clock or I/O. The failure store keeps its records, and the console and the command show its results.
package queuestate
