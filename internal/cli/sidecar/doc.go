// Package sidecar turns an HTTP endpoint, a command or a worker process into a handler, so that
// a service in any language can consume under Holdfast. The contract is in docs/consume/http.md
// and docs/consume/workers.md.
package sidecar
