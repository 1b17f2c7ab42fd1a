package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strings"

	gomysql "github.com/go-sql-driver/mysql"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// Error numbers of MySQL and MariaDB. A server's error also has an SQLSTATE, but that is too coarse for these.
const (
	codeRecordChanged   = 1020 // another transaction has changed the row since this one read it
	codeDiskFull        = 1021
	codeConnections     = 1040 // the server has too many connections
	codeDatabaseDenied  = 1044
	codeNoDatabase      = 1046 // none is selected
	codeNoColumn        = 1054
	codeDuplicate       = 1062
	codeTableFull       = 1114
	codeTableDenied     = 1142
	codeColumnDenied    = 1143
	codeNoTable         = 1146
	codeNoIndex         = 1176
	codeUserConnections = 1203 // the user has too many connections
	codeLockTimeout     = 1205
	codeDeadlock        = 1213
	codeUserLimit       = 1226 // the account has used up a quota, such as its queries per hour
	codeNeedsPrivilege  = 1227 // a global one
	codeReadOnlyOption  = 1290 // a server option, such as read_only, forbids the statement
	codeDoesNotExist    = 1305 // a procedure or a savepoint
	codeInterrupted     = 1317
	codeProcedureDenied = 1370
	codeStatementLog    = 1665 // binlog_format is STATEMENT, which cannot log this write
	codeReadOnlyTx      = 1792
	codeReadOnlyMode    = 1836
	codeKilled          = 1927
	codeTooSlowMariaDB  = 1969
	codeTooSlowMySQL    = 3024
	codeIdleTooLong     = 4031
)

// stateNoTransaction is the SQLSTATE with which the store's own stored procedures refuse to work outside a transaction.
var stateNoTransaction = [5]byte([]byte("25000"))

// serverError returns the server's own error in err, or the zero value.
func serverError(err error) gomysql.MySQLError {
	if e, ok := errors.AsType[*gomysql.MySQLError](err); ok {
		return *e
	}
	return gomysql.MySQLError{}
}

// classify wraps a database error in its class, which is one of the errors of package store, and appends a remedy.
// doing says what failed.
func classify(doing string, err error) error {
	if err == nil || sqldb.HasClass(err) {
		return err
	}
	class, remedy := classOf(err)
	if class == nil {
		return fmt.Errorf("mysql: %s: %w", doing, err)
	}
	return fmt.Errorf("%w: %s: %w%s", class, doing, err, remedy)
}

// classOf returns the error of package store that describes err, and advice to append to its text, or "". The class is
// nil for an error that is not the database's, such as the end of the caller's context.
func classOf(err error) (class error, remedy string) { //nolint:staticcheck // the class is a result, not a failure
	switch e := serverError(err); {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return nil, ""
	// Either side may find a statement too large. The server has several error numbers for that, so go by the text.
	case errors.Is(err, gomysql.ErrPktTooLarge), strings.Contains(e.Message, "max_allowed_packet"):
		return store.ErrConfig, "; raise the server's max_allowed_packet, or send less"
	case e.Number != 0: // the server has answered
		return classOfServerError(e), remedies[e.Number]
	case errors.Is(err, sql.ErrNoRows):
		return store.ErrNotFound, ""
	case errors.As(err, new(net.Error)), errors.Is(err, gomysql.ErrInvalidConn), errors.Is(err, driver.ErrBadConn),
		errors.Is(err, sql.ErrConnDone), errors.Is(err, gomysql.ErrPktSync), errors.Is(err, gomysql.ErrMalformPkt):
		return store.ErrUnreachable, ""
	}
	return nil, ""
}

func classOfServerError(e gomysql.MySQLError) error {
	switch e.Number {
	case codeDuplicate:
		return store.ErrDuplicate
	case codeDeadlock, codeLockTimeout, codeRecordChanged, codeInterrupted, codeTooSlowMariaDB, codeTooSlowMySQL:
		return store.ErrBusy
	case codeNoTable, codeNoColumn, codeNoIndex, codeDoesNotExist:
		return store.ErrSchema
	case codeDiskFull, codeTableFull, codeReadOnlyOption, codeReadOnlyTx, codeReadOnlyMode:
		return store.ErrFull // which stands for any database that takes no writes
	case codeKilled, codeIdleTooLong, codeConnections, codeUserConnections, codeUserLimit:
		return store.ErrUnreachable
	case codeNoDatabase, codeStatementLog:
		return store.ErrConfig
	}
	switch string(e.SQLState[:2]) { // the first two characters are the category
	case "08": // connection, shutdown
		return store.ErrUnreachable
	case "22": // data that cannot be stored
		return store.ErrConfig
	}
	return store.ErrRefused
}

// remedies has advice by error number. Each text begins with its separator, so that a missing one adds nothing.
var remedies = map[uint16]string{
	codeNoTable:         "; run holdfast migrate, or check that the database and prefix are the right ones",
	codeNoColumn:        "; run holdfast migrate",
	codeDoesNotExist:    "; run holdfast migrate, or check that the database and prefix are the right ones",
	codeTableDenied:     "; GRANT that privilege on the table to the user",
	codeProcedureDenied: "; GRANT EXECUTE ON the_database.* TO the_user",
	codeReadOnlyOption:  "; connect to the primary, not to a replica",
	codeStatementLog:    "; set binlog_format to ROW or MIXED",
}
