// Package searchcmd implements the commands that find and show stored messages: groups and messages.
package searchcmd
