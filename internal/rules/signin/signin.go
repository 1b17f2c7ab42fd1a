// Package signin names the memos that let a person into a console. The store removes them after a restore.
package signin

// The kinds of those memos.
const (
	Session       = "session"
	PersonalToken = "personal token"
)
