// Package daemon holds what the long-running commands share: logging, metrics, the HTTP server
// and the configuration of the failure store.
package daemon
