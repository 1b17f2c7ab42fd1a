// Package storecmd implements the commands of the failure store: groups, messages, plan, audit
// and store.
package storecmd
