package storememo

// The kinds of the memos that let a person into a console. The store removes them after it was restored from a backup,
// which may have some that were revoked later.
const (
	Session       = "session"
	PersonalToken = "personal token"
)
