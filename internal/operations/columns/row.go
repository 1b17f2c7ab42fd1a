package columns

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fields"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/triage"
)

// MaxBody is the size in bytes of the largest body whose fields are read.
const MaxBody = 256 << 10

// The fields that are neither within the body nor a header, such as type and key.
var (
	properties      = append(fields.Names(fields.Column), "body")
	propertyReaders = fields.Readers[triage.Entry](fields.Column)
)

// Read returns the fields of a message, with hidden values masked, and the size of its decoded body. e is the entry
// that triage has made of the same message.
func Read(stored *broker.Stored, e *triage.Entry, rules redact.Rules) (Row, int) {
	return ReadView(masked.Of(rules, stored), stored, e)
}

// ReadView is [Read] for a caller that has masked the message already.
func ReadView(shown *masked.Message, stored *broker.Stored, e *triage.Entry) (Row, int) {
	body := shown.Body()
	row := Row{"body": Unread}
	size := len(body.Text)
	if size <= MaxBody && utf8.Valid(body.Text) {
		tree, _ := body.Tree() // if only a part can be parsed, a list shows that part
		row = flatten(tree)
		row["body"] = string(body.Text)
	}
	size += shown.HiddenBytes // the masked text lacks the hidden values
	headers := shown.DecodedHeaders()
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		row["header."+strings.ToLower(name)] = triage.Text(headers[name])
	}
	maskHiddenCopies(row, shown.Masker)
	entry := *e
	entry.Key = stored.Message.Origin.Key // as the broker has it, not as a library has recorded it
	for name, read := range propertyReaders {
		if value := read(&entry)[0]; value != "" { // a reader returns a list of values, and a column shows the first
			row[name] = value
		}
	}
	return row, size
}

// Select returns the named fields twice: as the cells of a table, which may be cut, and as whole values by name.
func Select(row Row, names []string) (cells []string, values map[string]string) {
	values = map[string]string{}
	for _, name := range names {
		cells = append(cells, cmp.Or(Cell(row, name), "-"))
		if value, found := Value(row, name); found {
			values[name] = value
		} else if row == nil {
			values[name] = Unread
		}
	}
	return cells, values
}
