// Package moves crosses every entry point that moves messages with every hazard, on real brokers.
package moves
