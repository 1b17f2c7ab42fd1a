// Package consumer tests the consumer and the producer through their exported API, on the in-memory broker and on fake time.
package consumer
