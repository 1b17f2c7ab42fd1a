// Command bench compares Holdfast with hand-written loops on the same client library. It also measures
// memory, and the cost of the delivery count in each driver's reader. bench/README.md explains each row.
//
// Every figure is a ratio inside one run: the variants take turns in this
// one process, on the same broker, with the same connection parameters.
// It is not a test. A target that is missed is marked, and the exit code stays 0.
package main
