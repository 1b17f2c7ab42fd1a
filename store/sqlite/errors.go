package sqlite

import (
	"context"
	"errors"
	"fmt"
	"strings"

	driver "modernc.org/sqlite"
	codes "modernc.org/sqlite/lib"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// classify wraps a database error in its class, which is one of the errors of package store, and says what to do. doing
// says what failed. An error that already has a class is returned unchanged.
func classify(doing string, err error) error {
	if err == nil || sqldb.HasClass(err) || errors.Is(err, errClosed) {
		return err
	}
	remedy, class := classOf(err)
	if class == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("sqlite: %s: %w", doing, err)
	}
	return fmt.Errorf("%w: %s: %w%s", class, doing, err, remedy)
}

// errMalformed reports damage that PRAGMA quick_check has found. That pragma returns a row of text, and no error code.
var errMalformed = errors.New("database disk image is malformed")

// errorCode returns SQLite's extended code of an error, or 0.
func errorCode(err error) int {
	if errors.Is(err, errMalformed) {
		return codes.SQLITE_CORRUPT
	}
	var e *driver.Error
	if errors.As(err, &e) {
		return e.Code()
	}
	return 0
}

// primaryCode returns the general kind of an error, which is the lowest byte of its extended code.
func primaryCode(err error) int { return errorCode(err) & 0xff }

// isDuplicate reports whether an insert has failed because a row with its key exists.
func isDuplicate(err error) bool {
	c := errorCode(err)
	return c == codes.SQLITE_CONSTRAINT_UNIQUE || c == codes.SQLITE_CONSTRAINT_PRIMARYKEY
}

// isDamage reports whether SQLite has found the file malformed.
func isDamage(err error) bool { return primaryCode(err) == codes.SQLITE_CORRUPT }

// classOf returns the remedy and the class, which is nil if the error has none.
func classOf(err error) (remedy string, class error) {
	switch primaryCode(err) {
	case codes.SQLITE_BUSY, codes.SQLITE_LOCKED:
		if errorCode(err) == codes.SQLITE_BUSY_SNAPSHOT {
			return "; the transaction has read before it wrote: roll it back, and begin it with _txlock=immediate", store.ErrBusy
		}
		return "; another writer holds the lock: look for an open transaction on the file", store.ErrBusy
	case codes.SQLITE_FULL:
		return "; make room on the disk, or raise max_page_count", store.ErrFull
	case codes.SQLITE_READONLY:
		return "; the file, its folder or the connection is read-only", store.ErrFull
	case codes.SQLITE_PERM, codes.SQLITE_AUTH:
		return "; check who may write the file and its folder", store.ErrRefused
	case codes.SQLITE_NOTADB:
		return "; the file is not a SQLite database, or it is encrypted", store.ErrRefused
	case codes.SQLITE_CORRUPT:
		return "; stop all that uses the file, move it away with its -wal and -shm files, and restore a backup. " +
			"If it is a failure store, holdfast store rescue gets the newer messages out of it", store.ErrDamaged
	case codes.SQLITE_CANTOPEN, codes.SQLITE_IOERR, codes.SQLITE_PROTOCOL, codes.SQLITE_NOMEM:
		return "; check that the folder exists, is writable and is a local file system", store.ErrUnreachable
	case codes.SQLITE_TOOBIG, codes.SQLITE_CONSTRAINT, codes.SQLITE_MISMATCH, codes.SQLITE_RANGE:
		return "", store.ErrConfig
	case codes.SQLITE_ERROR, codes.SQLITE_SCHEMA:
		if strings.Contains(err.Error(), "no such") || strings.Contains(err.Error(), "has no column") {
			return "; run holdfast migrate, or check that the file and the prefix are the right ones", store.ErrSchema
		}
		return "", store.ErrRefused
	}
	return "", nil
}
