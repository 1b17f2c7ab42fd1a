package failures

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// modelTime is the database's clock. It stands still, or no state would equal another.
var modelTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// fakeTables is a database that knows only the statements of intake, plans and outcomes. Unlike SQLite, it is cheap to
// copy and to compare.
type fakeTables struct {
	messages []messageRow // number 1 first
	items    []planItem
	tallies  map[State]int64
	record   string // of the plan
}

type messageRow struct {
	digest, envelope string
	state            State
	plan             int64

	unmarked int // no column: how often a queue has really got it without the mark of a repetition
}

func (b *fakeTables) clone() fakeTables {
	c := fakeTables{slices.Clone(b.messages), slices.Clone(b.items), map[State]int64{}, b.record}
	maps.Copy(c.tallies, b.tallies)
	return c
}

func (b *fakeTables) plan() (p *planRecord) {
	_ = json.Unmarshal([]byte(b.record), &p) // it stays nil if there is none
	return p
}

func (b *fakeTables) database() database { return database{DB: failuredb.New(transactions{tables: b})} }

func (b *fakeTables) write(do func(*tx)) error {
	return b.database().write(context.Background(), "", func(t *tx) error {
		do(t)
		return nil
	})
}

func (b *fakeTables) edit(do func(*planRecord, *tx)) error {
	return b.write(func(t *tx) {
		p := b.plan()
		do(p, t)
		p.save(t)
	})
}

type transactions struct {
	sqldb.DB // nobody migrates
	tables   *fakeTables
}

func (x transactions) Read(_ context.Context, _ string, fn func(sqldb.Tx) error) error {
	return fn(x.tables)
}

func (x transactions) Write(_ context.Context, _, _ string, fn func(sqldb.Tx) error) error {
	return fn(x.tables)
}

func (b *fakeTables) Insert(_ string, columns []string, rows [][]any) {
	for _, row := range rows {
		text := func(column string) string { return string(row[slices.Index(columns, column)].([]byte)) }
		b.messages = append(b.messages, messageRow{digest: text("digest"), envelope: text("envelope"), state: Waiting})
	}
}

func (b *fakeTables) Exec(statement string, args ...any) {
	switch has := within(statement); {
	case has("UPDATE {states}"):
		for _, seq := range selectedSeqs(args[3:]) {
			b.messages[seq-1].state, b.messages[seq-1].plan = State(args[0].(string)), args[1].(int64)
		}
	case has("UPDATE {items}"):
		it := &b.items[args[4].(int64)-1]
		it.mark, it.note, it.failedAgainSeq = Mark(args[0].(string)), args[1].(string), args[2].(int64)
	case has("INTO {tallies}"):
		state := State(args[1].(string))
		if b.tallies[state] += args[2].(int64); b.tallies[state] == 0 {
			delete(b.tallies, state)
		}
	case has("INTO {plans}"):
		b.record = args[2].(string)
	case has("INTO {counters}", "INTO {audit}", "INTO {settings}"):
	default:
		panic("the model does not know this statement: " + statement)
	}
}

func (b *fakeTables) Each(statement string, args, into []any, row func()) {
	found := func(values ...any) {
		for i, v := range values {
			if v != nil {
				to := reflect.ValueOf(into[i]).Elem()
				to.Set(reflect.ValueOf(v).Convert(to.Type()))
			}
		}
		row()
	}
	switch has := within(statement); {
	case has("FROM {counters}"):
		found("version", failuredb.Version, modelTime)
		found(counterArrived, len(b.messages), modelTime)
	case has("SELECT id FROM {places}"):
		found(1)
	case has("FROM {plans}"):
		found(b.record)
	case has("SELECT seq, weight"): // without weights, all messages fit into a batch
	case has("SELECT digest"):
		b.eachDigest(found)
	case has("FROM {states} WHERE seq = ANY($1)", "FROM {messages} WHERE seq = ANY($1)", "WHERE seq BETWEEN $1 AND $2 ORDER BY seq"):
		b.eachMessage(has("{states}"), selectedSeqs(args), found)
	case has("FROM {items}"):
		for _, it := range b.items {
			if selects(statement, args, it.seq) {
				found(it.seq, it.failedAgainSeq, it.target, it.storedBytes, it.mark, it.note)
			}
		}
	case has("FROM {settings}", "FROM {edits}", "FROM {queues}", "FROM {places}", "FROM {source_states}", "SELECT arrived_at"):
	default:
		panic("the model does not know this query: " + statement)
	}
}

func (b *fakeTables) eachDigest(found func(...any)) {
	waiting := map[string]int{}
	for _, r := range b.messages {
		n := waiting[r.digest]
		if r.state == Waiting {
			n++
		}
		waiting[r.digest] = n
	}
	for digest, n := range waiting {
		found(digest, n)
	}
}

func (b *fakeTables) eachMessage(states bool, seqs []int64, found func(...any)) {
	for _, seq := range slices.Sorted(slices.Values(seqs)) {
		if r := b.messages[seq-1]; states {
			found(seq, 0, r.state, r.plan)
		} else {
			found(seq, 1, 0, nil, false, r.envelope)
		}
	}
}

// selectedSeqs reads the arguments of [tx.seqIn].
func selectedSeqs(args []any) []int64 {
	if seqs, listed := args[0].([]int64); listed {
		return seqs
	}
	return seqRange(args[0].(int64)-1, args[1].(int64))
}

// selects is the condition of a query for items. Their numbers have no gaps.
func selects(statement string, args []any, seq int64) bool {
	switch has := within(statement); {
	case has("-seq = ANY($1)"):
		return slices.Contains(args[0].([]int64), -seq)
	case has("seq > $2 AND seq <= $3"):
		return seq > args[1].(int64) && seq <= args[2].(int64)
	case has("seq > $2 AND mark <> 'refused' ORDER BY seq LIMIT $3"):
		return seq > args[1].(int64) && seq <= args[1].(int64)+int64(args[2].(int))
	default:
		panic("the model does not know this query: " + statement)
	}
}

func within(statement string) func(...string) bool {
	return func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(statement, part) })
	}
}
