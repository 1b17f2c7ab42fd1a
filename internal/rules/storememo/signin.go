package storememo

// The kinds of the memos that let a person into a console. The store removes them after a restore.
const (
	Session       = "session"
	PersonalToken = "personal token"
)
