package failures

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// Pages are fetched again and again, so a list reads only this much, both before and after decoding.
const (
	maxListedBody  = columns.MaxBody
	maxListedBytes = 2 << 20
)

// Fields returns the values of listed messages by number and field, such as body.customer.id, header.tenant or type.
// Hidden values are masked, and messages outside the store's scope are left out. The values of a message are nil
// if it is larger than 256 KiB, or comes after the first 2 MiB.
func (ms Messages) Fields(ctx context.Context, listed []Summary) (map[int64]map[string]string, error) {
	rows := map[int64]columns.Row{}
	var loaded []storedMessage
	var rules redact.Rules
	err := ms.db.read(ctx, "reading fields", func(t *tx) error {
		var seqs []int64
		left := maxListedBytes
		for _, m := range listed {
			if !t.scope.has(Source{m.Broker, m.Queue}) {
				continue
			}
			rows[m.Number] = nil
			if m.Size <= min(left, maxListedBody) {
				seqs = append(seqs, m.Number)
				left = left - m.Size
			}
		}
		var own []int64
		t.Together(func() { own = seqsInScope(t, seqs) }, func() { loaded = loadMessages(t, seqs) })
		loaded = slices.DeleteFunc(loaded, func(m storedMessage) bool { return !slices.Contains(own, m.seq) })
		rules = loadPolicy(t).Hide.rules()
		return nil
	})
	left := maxListedBytes
	for i := len(loaded) - 1; i >= 0 && left > 0; i-- {
		row, decoded := parseMessages(loaded[i : i+1])[0].fieldValues(rules)
		rows[loaded[i].seq] = row
		left = left - decoded
	}
	return rows, err
}

// seqsInScope goes by the stored queue of each message, since a caller may have made up its Summary.
func seqsInScope(t *tx, seqs []int64) (own []int64) {
	if t.scope == nil {
		return seqs
	}
	var seq int64
	var in Source
	t.Each(`SELECT s.seq, p.broker, b.queue FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {places} p ON p.id = b.place WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &in.Broker, &in.Queue}, func() {
			if t.scope.has(in) {
				own = append(own, seq)
			}
		})
	return own
}

// Sample returns the [Messages.Fields] of the newest 200 messages that match, and whether there may be more.
func (ms Messages) Sample(ctx context.Context, f Filter) (rows map[int64]map[string]string, more bool, err error) {
	found, err := ms.List(ctx, f, Paging{Size: columns.SampleSize})
	if err != nil {
		return nil, false, err
	}
	rows, err = ms.Fields(ctx, found.Items)
	return rows, found.Next != 0, err
}

// fieldValues also returns the size of the decoded body.
func (r *parsedMessage) fieldValues(rules redact.Rules) (columns.Row, int) {
	return columns.Read(r.Stored, &r.entry, rules)
}

// Compared returns, by number, the values that f compares in some listed messages, as in `body.tenant is "south"`.
// For a few messages it adds their own id, such as body.order_id.
// It is for the sample of a preview. It shows no hidden value, and nothing outside [Store.WithBodiesOf].
func (ms Messages) Compared(ctx context.Context, f Filter, listed []Summary) (map[int64]string, error) {
	const maxNamed = 10
	values, err := ms.comparedByFilter(ctx, f, listed)
	if err != nil || len(listed) == 0 || len(listed) > maxNamed {
		return values, err
	}
	rows, err := storeOn(ms.db).WithinSources(ms.db.bodies.has).Messages.Fields(ctx, listed)
	name := columns.Identifier(rows)
	for number, row := range rows {
		if id := row[name]; id != "" && !strings.Contains(values[number], name+" is") {
			values[number] = joinPresent("; ", values[number], name+" is "+columns.Cell(row, name))
		}
	}
	return values, err
}

func (ms Messages) comparedByFilter(ctx context.Context, f Filter, listed []Summary) (map[int64]string, error) {
	values := map[int64]string{}
	root := &filter.Node{Children: f.parts()}
	if len(listed) == 0 || !root.Contains(readsValues) {
		return values, nil
	}
	err := ms.db.read(ctx, "reading compared values", func(t *tx) error {
		s, err := newSearch(t, "state:all")
		if err != nil {
			return err
		}
		s.printsValues = true
		for _, m := range listed {
			s.eachVisible(t, []int64{m.Number}, func(seq int64, b *namedBin, seen *filter.Message) {
				if t.bodies.has(b.source()) {
					values[seq] = seen.Compared(root)
				}
			})
		}
		return nil
	})
	return values, err
}
