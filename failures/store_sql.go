package failures

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/store"
)

// This section has helpers for queries, and for the values in their columns. A query returns no error: a failure is
// recorded in the transaction, which then rolls back and returns it.

// sqlArgs is the arguments of a statement, or the pointers into which its columns are scanned.
type sqlArgs = []any

// seqIn returns the SQL condition that the column seq is one of seqs, and args with the condition's arguments appended.
//
// A batch mostly has consecutive numbers, and a range saves the database a lookup for each. A rescue uses no range: in
// a damaged file, one wrong key could end it early, without an error.
func (t *tx) seqIn(seqs []int64, args ...any) (string, sqlArgs) {
	if !t.rescuing && areConsecutive(seqs) {
		return fmt.Sprintf("seq BETWEEN $%d AND $%d", len(args)+1, len(args)+2), append(args, slices.Min(seqs), slices.Max(seqs))
	}
	return fmt.Sprintf("seq = ANY($%d)", len(args)+1), append(args, seqs)
}

// areConsecutive reports whether there are several numbers, and they count up or down in steps of one.
func areConsecutive(seqs []int64) bool {
	if len(seqs) < 2 {
		return false
	}
	step := seqs[1] - seqs[0]
	for i := 2; i < len(seqs); i++ {
		if seqs[i]-seqs[i-1] != step {
			return false
		}
	}
	return oneOf(step, 1, -1)
}

// queryColumn returns the only column of a query.
func queryColumn[T any](t *tx, query string, args ...any) (all []T) {
	var v T
	t.Each(query, args, sqlArgs{&v}, func() { all = append(all, v) })
	return all
}

// queryValue returns the only value of a query, or zero.
func queryValue[T any](t *tx, query string, args ...any) (v T) {
	t.Each(query, args, sqlArgs{&v}, func() {})
	return v
}

// queryRecords decodes the only column of a query from JSON. The store keeps data in that form if no statement has to
// search it.
func queryRecords[T any](t *tx, query string, args ...any) (all []*T) {
	for _, text := range queryColumn[string](t, query, args...) {
		v := new(T)
		if err := json.Unmarshal([]byte(text), v); err != nil {
			t.Fail(fmt.Errorf("%w: a record of type %T is damaged: %w", store.ErrSchema, v, err))
			return nil
		}
		all = append(all, v)
	}
	return all
}

// micros scans a time that is stored as microseconds since 1970. 0 is the zero time.
type micros = failuredb.Micros

func timeOf(micros int64) time.Time { return failuredb.TimeOf(micros) }

func microsOf(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMicro()
}

// The longest texts in columns and records, in bytes.
const (
	maxName = 128
	maxLine = 512
	maxNote = 4096
)

// sanitize turns untrusted text into valid text for a column, of at most maxBytes.
func sanitize(text string, maxBytes int) string {
	valid := store.Text(broker.CutText(text, maxBytes))
	return broker.CutText(valid, maxBytes) // replacing invalid bytes can lengthen it
}
