// Package storecmd implements the commands that concern the whole failure store: store, audit and erase.
package storecmd
