// Package movecmd implements the commands that move messages: replay, edit, answer, resume, discard, export and import.
package movecmd
