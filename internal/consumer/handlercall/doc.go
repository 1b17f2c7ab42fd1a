// Package handlercall has what the consumer and our own handlers tell each other about a call, beside the exported API.
// Those handlers are the sidecar, the inbox and the classifiers.
package handlercall
