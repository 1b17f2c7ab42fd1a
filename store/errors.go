package store

import "errors"

// The classes of errors. Stores wrap them with a text that says what to do. Callers
// check them with [errors.Is].
var (
	// ErrUnreachable: the database does not answer. Trying again may help.
	ErrUnreachable = errors.New("store: the database does not answer")

	// ErrDamaged: the database has found its file damaged. It wraps [ErrUnreachable], so
	// callers keep their messages and wait.
	ErrDamaged error = damaged{}

	// ErrRefused: the database answers, but refuses the login or the request.
	ErrRefused = errors.New("store: the database refused")

	// ErrNoRelay: the tables are right, but this role could not run a relay, which publishes the outbox. It lacks
	// grants, or only reads. [Outbox.Check] returns it together with [ErrRefused] or [ErrFull]. The role may still be
	// good for other work, such as reading.
	ErrNoRelay = errors.New("may not do what a relay does")

	// ErrSchema: the tables are missing, have an older version, or differ from what the
	// migrations create. The text says which tables, and what to run.
	ErrSchema = errors.New("store: the schema is not what is expected")

	// ErrConfig: the request can never work.
	ErrConfig = errors.New("store: configuration")

	// ErrFull: the database has no room, or is read-only. Nothing was written.
	ErrFull = errors.New("store: the database takes no writes")

	// ErrBusy: another writer blocked the database for too long. Nothing was written,
	// and you can try again.
	ErrBusy = errors.New("store: the database is busy")

	// ErrNotFound: no row has that id.
	ErrNotFound = errors.New("store: no such row")

	// ErrDuplicate: there is already a row with that id. Nothing was written. On
	// PostgreSQL, the caller must roll the transaction back.
	ErrDuplicate = errors.New("store: the id is there already")

	// ErrOtherMessage: [SetAsideTx.PutAside] has found a different message with the same message id. Nothing was
	// written, and the transaction can go on.
	ErrOtherMessage = errors.New("store: another message with this id is set aside")

	// ErrOtherPlace: the inbox has a record of the id from another [InboxPlace], and nobody has declared whether the two do
	// the same work. The stores' SQL has this text too, and the consumer recognises the error by it, in any language.
	ErrOtherPlace = errors.New("the inbox has this id from another queue or type, so the message is kept")
)

type damaged struct{}

func (damaged) Error() string { return "store: the file is damaged" }
func (damaged) Unwrap() error { return ErrUnreachable }
