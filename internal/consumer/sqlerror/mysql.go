package sqlerror

import (
	"cmp"
	"reflect"
	"strings"
)

const (
	connectionLost  = "08006"
	invalidData     = "22000"
	checkViolated   = "23514"
	tryAgain        = "40001"
	ambiguousColumn = "42702"
	limitExceeded   = "54000"
)

// statesByNumber has the errors whose own SQLSTATE says nothing (HY000), or misleads.
var statesByNumber = map[uint16]string{
	1020: Deadlock,           // ER_CHECKREAD, under MariaDB's snapshot isolation
	1040: TooManyConnections, // ER_CON_COUNT_ERROR
	1052: ambiguousColumn,    // ER_NON_UNIQ_ERROR has the state of a constraint
	1129: connectionLost,     // ER_HOST_IS_BLOCKED
	1153: limitExceeded,      // ER_NET_PACKET_TOO_LARGE has the state of an outage
	1203: TooManyConnections, // ER_TOO_MANY_USER_CONNECTIONS
	1205: Deadlock,           // ER_LOCK_WAIT_TIMEOUT, which ends the deadlocks that InnoDB does not detect
	1213: Deadlock,           // ER_LOCK_DEADLOCK
	1226: TooManyConnections, // ER_USER_LIMIT_REACHED
	1265: invalidData,        // WARN_DATA_TRUNCATED
	1366: invalidData,        // ER_TRUNCATED_WRONG_VALUE_FOR_FIELD
	1836: ReadOnly,           // ER_READ_ONLY_MODE
	1927: connectionLost,     // ER_CONNECTION_KILLED
	3169: connectionLost,     // ER_SESSION_WAS_KILLED
	3572: tryAgain,           // ER_LOCK_NOWAIT
	3819: checkViolated,      // ER_CHECK_CONSTRAINT_VIOLATED
	4031: connectionLost,     // ER_CLIENT_INTERACTION_TIMEOUT
}

// mysqlState searches the tree of err for an error of go-sql-driver/mysql.
func mysqlState(err error) (state string, found bool) {
	switch err := err.(type) { //nolint:errorlint // errors.As would need the driver's type
	case nil:
		return "", false
	case interface{ Unwrap() error }:
		return mysqlState(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range err.Unwrap() {
			if state, found := mysqlState(cause); found {
				return state, true
			}
		}
		return "", false
	}
	if e, ok := asServerError(err); ok {
		return e.state(), true
	}
	if err.Error() == "invalid connection" { // the driver's ErrInvalidConn takes the place of the network's error
		return connectionLost, true
	}
	return "", false
}

// serverError has the fields of the driver's MySQLError.
type serverError struct {
	number   uint16
	sqlState [5]byte
	message  string
}

func asServerError(err error) (e serverError, ok bool) {
	v := reflect.Indirect(reflect.ValueOf(err))
	if v.Kind() != reflect.Struct || v.Type().Name() != "MySQLError" {
		return e, false
	}
	e = serverError{field[uint16](v, "Number"), field[[5]byte](v, "SQLState"), field[string](v, "Message")}
	return e, e.number != 0
}

// field returns the zero value if the struct has no such field.
func field[T any](v reflect.Value, name string) (value T) {
	if f := v.FieldByName(name); f.IsValid() {
		value, _ = reflect.TypeAssert[T](f)
	}
	return value
}

func (e serverError) state() string {
	const (
		preventedByOption = 1290
		doesNotExist      = 1305    // of savepoints and of routines
		noTransaction     = "25000" // from Holdfast's procedures
	)
	own := strings.TrimRight(string(e.sqlState[:]), "\x00")
	switch {
	case e.number == preventedByOption && strings.Contains(e.message, "read-only"):
		return ReadOnly
	case e.number == doesNotExist && (own == noTransaction || strings.Contains(e.message, "SAVEPOINT")):
		return Aborted
	default:
		return cmp.Or(statesByNumber[e.number], own)
	}
}
