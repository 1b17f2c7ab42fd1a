// Package storememo names the kinds of memo that the failure store itself reads. A memo is a small record with a kind,
// a key and an expiry, which serve (the monitoring server) and the console keep in that store.
package storememo
