package failures

import (
	"context"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/columns"
	"github.com/holdfast-mq/holdfast/internal/redact"
	"github.com/holdfast-mq/holdfast/triage"
)

// Pages are fetched again and again, so a list reads only this much, both before and after decoding.
const (
	maxListedBody  = 256 << 10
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
			if !t.scope.has(m.Queue) {
				continue
			}
			if rows[m.Number] = nil; m.Size <= min(left, maxListedBody) {
				seqs, left = append(seqs, m.Number), left-m.Size
			}
		}
		seqs = seqsInScope(t, seqs)
		loaded, rules = loadMessages(t, seqs), loadPolicy(t).Hide.rules()
		return nil
	})
	left := maxListedBytes
	for i := len(loaded) - 1; i >= 0 && left > 0; i-- {
		row, decoded := parseMessages(loaded[i : i+1])[0].fieldValues(rules)
		rows[loaded[i].seq], left = row, left-decoded
	}
	return rows, err
}

// seqsInScope goes by the stored queue of each message, since a caller may have made up its Summary.
func seqsInScope(t *tx, seqs []int64) (own []int64) {
	var seq int64
	var queue string
	t.Each(`SELECT s.seq, b.queue FROM {states} s JOIN {bins} b ON b.id = s.bin WHERE s.seq = ANY($1)`, sqlArgs{seqs}, sqlArgs{&seq, &queue}, func() {
		if t.scope.has(queue) {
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
	body, _, hidden := rules.Message(r.Message)
	row, size := columns.Row{"body": columns.Unread}, len(body.Text)
	if size <= maxListedBody && utf8.Valid(body.Text) {
		row = columns.Flatten(body.Tree())
		row["body"] = string(body.Text)
	}
	for _, value := range hidden {
		size += len(value)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Message.Headers)) {
		text := triage.Text(r.Message.Headers[name])
		if rules.Header(name, r.Message.Headers[name], text) {
			text = redact.Mask
		}
		row["header."+strings.ToLower(name)] = text
	}
	for name, value := range map[string]string{
		"type": r.messageType(), "key": r.Message.Origin.Key, "message_id": r.Message.ID, "correlation_id": r.Message.CorrelationID,
		"host": r.entry.Host, "release": r.entry.Release,
	} {
		if value != "" {
			row[name] = value
		}
	}
	return row, size
}
