// Package storesession finds and opens the failure store for a command, and prints what several commands show of it.
package storesession
