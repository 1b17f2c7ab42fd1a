package rabbitmq

import (
	"cmp"
	"fmt"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	// transitHeaderLimit is the most bytes that the headers of a copy may take when the
	// broker will move it once more and add to them. Above some 131,000 bytes
	// a message is confirmed and can then not be read any more.
	transitHeaderLimit = 64 << 10

	// finalHeaderLimit is the header limit, in bytes, for a copy that the broker will not move again.
	finalHeaderLimit = 120 << 10

	// maxHeaderCount is how many headers a copy may have: the client refuses to read
	// more than 8,192. captureFields is how many of them we may add.
	maxHeaderCount = 8000
	captureFields  = 32

	// captureFixedSize is the maximum size of the failure headers without their texts: twenty-one names,
	// five of AMQP's short strings, hashes and times.
	captureFixedSize = 4 << 10

	// maxErrorText is the most bytes of an error text on a copy, maxFirstErrorText that of the first
	// error. Each keeps at least minErrorText bytes while the original's headers can be cut instead.
	maxErrorText      = 2 << 10
	maxFirstErrorText = 512
	minErrorText      = 256

	// minTruncatedValue is the minimum length of a cut value.
	minTruncatedValue = 64

	// maxCutList limits the list of cut header names, in bytes.
	maxCutList = 2 << 10

	// maxCaptureField is larger than any failure header that Holdfast writes.
	maxCaptureField = 5 << 10
)

// oversize reports whether headers of this size leave no room for failure headers on a copy that the
// broker will move again.
func oversize(size int) bool { return size > transitHeaderLimit-captureFixedSize }

// errorText is a failure header whose text may be truncated to fit.
type errorText struct {
	name, text string
	maxSize    int
}

// setCapture writes c into table, except for its texts. It returns the table's new size and the texts,
// the most useful first. The table must not contain failure headers yet.
func setCapture(table amqp.Table, c *broker.Capture) (size int, texts []errorText) {
	size = wire.TableSize(table)
	if c == nil {
		return size, nil
	}
	texts = make([]errorText, 0, 3)
	c.Each(func(name string, v any) {
		text, _ := v.(string)
		switch name {
		case broker.HeaderError, broker.HeaderCause:
			texts = append(texts, errorText{name, text, maxErrorText})
			return
		case broker.HeaderFirstError:
			texts = append(texts, errorText{name, text, maxFirstErrorText})
			return
		}
		// An origin or a token longer than AMQP can carry was not read from AMQP.
		if len(text) > wire.MaxShortString {
			v = broker.CutText(text, wire.MaxShortString)
		}
		table[name] = v
		size += wire.EntrySize(name, v)
	})
	return size, texts
}

// minTextsSize returns the size of the texts when each is cut to its minimum.
func minTextsSize(reports []errorText) (size int) {
	for _, r := range reports {
		size += wire.EntrySize(r.name, "") + min(minErrorText, len(r.text))
	}
	return size
}

// setErrorTexts writes as much of each text as there is room for, and returns their size.
func setErrorTexts(table amqp.Table, reports []errorText, room int) (size int) {
	for i, r := range reports {
		free := room - size - minTextsSize(reports[i+1:]) - wire.EntrySize(r.name, "")
		if free <= 0 {
			continue
		}
		table[r.name] = fingerprint.Shorten(r.text, min(r.maxSize, free))
		size += wire.EntrySize(r.name, table[r.name])
	}
	return size
}

// shrinkHeaders shrinks table to at most limit bytes, and records in it which headers were cut. A parked message must be
// neither refused nor unreadable, so it loses headers instead. The ends of long values and whole lists go first, largest
// first, and then anything else.
func shrinkHeaders(table amqp.Table, limit int) {
	over := wire.TableSize(table) - limit
	if over <= 0 && len(table) <= maxHeaderCount {
		return
	}
	var lost truncatedNames
	if before, again := table[headerCut]; again {
		over -= wire.EntrySize(headerCut, before)
		delete(table, headerCut)
		lost.addEarlier(before)
	}
	over += wire.EntrySize(headerCut, "") + maxCutList
	for _, name := range truncatableBySize(table) {
		if over <= 0 {
			break
		}
		if saved := truncateHeader(table, name, over); saved > 0 {
			over -= saved
			lost.add(name)
		}
	}
	for _, name := range truncatableBySize(table) {
		if over <= 0 && len(table) < maxHeaderCount {
			break
		}
		over -= dropHeader(table, name)
		lost.add(name)
	}
	table[headerCut] = lost.list()
}

// truncateHeader cuts a long value by up to over bytes, and returns how much that saves. A list or a
// table cannot be cut and goes whole.
func truncateHeader(table amqp.Table, name string, over int) int {
	before := wire.EntrySize(name, table[name])
	switch v := table[name].(type) {
	case string:
		table[name] = broker.CutText(v, max(minTruncatedValue, len(v)-over))
	case []byte:
		table[name] = v[:min(len(v), max(minTruncatedValue, len(v)-over))]
	case amqp.Table, []any:
		return dropHeader(table, name)
	}
	return before - wire.EntrySize(name, table[name])
}

func dropHeader(table amqp.Table, name string) int {
	size := wire.EntrySize(name, table[name])
	delete(table, name)
	return size
}

// truncatedNames are the names of headers that were cut or dropped, as far as there is
// room for them. The others are counted.
type truncatedNames struct {
	names   []any
	size    int
	omitted int
}

func (l *truncatedNames) add(name string) {
	if slices.Contains(l.names, any(name)) {
		return
	}
	// Leave room for a last entry that counts the rest.
	if size := wire.FieldSize(name); l.omitted == 0 && l.size+size <= maxCutList-minTruncatedValue {
		l.names = append(l.names, name)
		l.size = l.size + size
		return
	}
	l.omitted++
}

// addEarlier adds the names that an earlier copy had recorded.
func (l *truncatedNames) addEarlier(before any) {
	names, _ := before.([]any)
	for _, name := range names {
		if s, ok := name.(string); ok && len(s) <= wire.MaxShortString {
			l.add(s)
		}
	}
}

func (l *truncatedNames) list() []any {
	if l.omitted == 0 {
		return l.names
	}
	return append(l.names, fmt.Sprintf("… and %d more", l.omitted))
}

// truncatableBySize lists the headers that may be cut, the largest first. Ours stay, unless
// they are larger than what we write.
func truncatableBySize(table amqp.Table) []string {
	type entry struct {
		name string
		size int
	}
	var own []entry
	for name, v := range table {
		size := wire.EntrySize(name, v)
		if size > maxCaptureField || !isOwnHeader(name) {
			own = append(own, entry{name, size})
		}
	}
	slices.SortFunc(own, func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.size, a.size), cmp.Compare(a.name, b.name))
	})
	names := make([]string, len(own))
	for i, e := range own {
		names[i] = e.name
	}
	return names
}
