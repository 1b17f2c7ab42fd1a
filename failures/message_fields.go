package failures

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// The console's pages refresh themselves, so a list reads only this many bytes of one body, and of all its bodies. The
// limits apply both before and after decoding.
const (
	maxListedBody  = columns.MaxBody
	maxListedBytes = 2 << 20
)

// Fields returns the values of listed messages by number and field, such as body.customer.id, header.tenant or type.
// Hidden values are masked, and messages outside the store's scope are left out. The values of a message are nil if it
// is larger than 256 KiB, or comes after the first 2 MiB.
func (ms Messages) Fields(ctx context.Context, listed []Summary) (map[int64]map[string]string, error) {
	rows := map[int64]columns.Row{}
	var loaded []storedMessage
	var rules redact.Rules
	err := ms.db.read(ctx, "reading fields", func(t *tx) error {
		var seqs []int64
		bytesLeft := maxListedBytes
		for _, m := range listed {
			if !t.scope.has(Source{m.Broker, m.Queue}) {
				continue
			}
			rows[m.Number] = nil
			if m.Size <= min(bytesLeft, maxListedBody) {
				seqs = append(seqs, m.Number)
				bytesLeft -= m.Size
			}
		}
		var inScope []int64
		// The two queries may share a round trip.
		t.Together(func() { inScope = seqsInScope(t, seqs) }, func() { loaded = loadMessages(t, seqs) })
		loaded = slices.DeleteFunc(loaded, func(m storedMessage) bool { return !slices.Contains(inScope, m.seq) })
		rules = loadPolicy(t).Hide.rules()
		return nil
	})
	// Decoding may inflate a body, so the limit applies again. Like a list, this begins with the newest message.
	bytesLeft := maxListedBytes
	for i := len(loaded) - 1; i >= 0 && bytesLeft > 0; i-- {
		row, decodedBytes := parseMessages(loaded[i : i+1])[0].fieldValues(rules)
		rows[loaded[i].seq] = row
		bytesLeft -= decodedBytes
	}
	return rows, err
}

// seqsInScope returns those of the messages that the caller may see. It goes by the stored queue of each, because a
// caller of [Messages.Fields] may have made up the queue in a Summary.
func seqsInScope(t *tx, seqs []int64) (inScope []int64) {
	if t.scope == nil {
		return seqs
	}
	var seq int64
	var source Source
	t.Each(`SELECT s.seq, p.broker, b.queue FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {places} p ON p.id = b.place WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &source.Broker, &source.Queue}, func() {
			if t.scope.has(source) {
				inScope = append(inScope, seq)
			}
		})
	return inScope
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

// fieldValues returns the masked values of the message by field, and the size of its decoded body.
func (m *parsedMessage) fieldValues(rules redact.Rules) (row columns.Row, decodedBytes int) {
	return columns.Read(m.Stored, &m.entry, rules)
}

// Compared explains why some listed messages match f, for the sample of a preview. It returns, by number, the values
// that f compares, as in `body.tenant is "south"`. In a short list it adds a field that identifies each message, such
// as body.order_id. It shows no hidden value, and nothing outside [Store.WithBodiesOf].
func (ms Messages) Compared(ctx context.Context, f Filter, listed []Summary) (map[int64]string, error) {
	const maxIdentified = 10
	values, err := ms.comparedByFilter(ctx, f, listed)
	if err != nil || len(listed) == 0 || len(listed) > maxIdentified {
		return values, err
	}
	// Read the fields only in the queues whose bodies the caller may see.
	withBodies := storeOn(ms.db).WithinSources(ms.db.bodies.has)
	rows, err := withBodies.Messages.Fields(ctx, listed)
	idField := columns.Identifier(rows)
	for number, row := range rows {
		isShownAlready := strings.Contains(values[number], idField+" is") // the filter compares this field
		if row[idField] != "" && !isShownAlready {
			values[number] = joinPresent("; ", values[number], idField+" is "+columns.Cell(row, idField))
		}
	}
	return values, err
}

// comparedByFilter is [Messages.Compared] without the identifying field.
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
		// The values are shown, so credentials within them must be masked too.
		s.printsValues = true
		for _, m := range listed {
			s.eachVisible(t, []int64{m.Number}, func(seq int64, b *namedBin, visible *filter.Message) {
				if t.bodies.has(b.source()) {
					values[seq] = visible.Compared(root)
				}
			})
		}
		return nil
	})
	return values, err
}
