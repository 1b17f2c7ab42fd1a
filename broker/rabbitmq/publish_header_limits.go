package rabbitmq

// A message's headers must fit into one AMQP frame, which by default has 131,072 bytes. Holdfast's copy of a failed
// message adds failure headers to the original's, so this section makes them fit. It shortens the error texts first. If
// the copy must not fail, as when it is parked, it also cuts the original's headers.
//
// Sizes are those on the wire: wire.TableSize for all headers, wire.EntrySize for a name with its value, and
// wire.FieldSize for a value alone.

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
	// transitHeaderLimit is the most bytes that the headers of a copy may take if the broker will move it again, as
	// from a delay queue. The broker then adds headers of its own, so this leaves much room: a message whose headers
	// exceed a frame is confirmed, but can no longer be read.
	transitHeaderLimit = 64 << 10

	// finalHeaderLimit is the header limit, in bytes, for a copy that the broker will not move again.
	finalHeaderLimit = 120 << 10

	// maxHeaderCount is how many headers a copy may have: the client refuses to read more than 8,192. captureFields is
	// how many of them Holdfast may add.
	maxHeaderCount = 8000
	captureFields  = 32

	// captureFixedSize is the maximum size of the failure headers without their error texts. It covers their names, and
	// values such as routes, hashes and times.
	captureFixedSize = 4 << 10

	// maxErrorText is the most bytes of an error text on a copy, maxFirstErrorText that of the first
	// error. Each keeps at least minErrorText bytes while the original's headers can be cut instead.
	maxErrorText      = 2 << 10
	maxFirstErrorText = 512
	minErrorText      = 256

	// minTruncatedValue is how many bytes of a value remain when it is cut.
	minTruncatedValue = 64

	// maxCutList limits the list of cut header names, in bytes.
	maxCutList = 2 << 10

	// maxCaptureField is the size in bytes above which a header cannot be one that Holdfast wrote.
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

// setCapture writes c into table, except for its error texts. It returns the table's new size and those texts, the most
// useful first. The table must not contain failure headers yet.
func setCapture(table amqp.Table, c *broker.Capture) (size int, texts []errorText) {
	size = wire.TableSize(table)
	if c == nil {
		return size, nil
	}
	texts = make([]errorText, 0, 3)
	c.Each(func(name string, v any) { // it yields the error, the first error and the cause in that order
		text, _ := v.(string)
		switch name {
		case broker.HeaderError, broker.HeaderCause:
			texts = append(texts, errorText{name, text, maxErrorText})
			return
		case broker.HeaderFirstError:
			texts = append(texts, errorText{name, text, maxFirstErrorText})
			return
		}
		// The other texts, such as a routing key or a message id, have at most 255 bytes if they came from AMQP. Cut any
		// that did not, so that captureFixedSize holds.
		if len(text) > wire.MaxShortString {
			v = broker.CutText(text, wire.MaxShortString)
		}
		table[name] = v
		size += wire.EntrySize(name, v)
	})
	return size, texts
}

// minTextsSize returns the size of the texts when each is cut to its minimum.
func minTextsSize(texts []errorText) (size int) {
	for _, t := range texts {
		size += wire.EntrySize(t.name, "") + min(minErrorText, len(t.text))
	}
	return size
}

// setErrorTexts writes as much of each text as fits into room bytes, and returns their size. Each leaves the minimum
// for those after it.
func setErrorTexts(table amqp.Table, texts []errorText, room int) (size int) {
	for i, t := range texts {
		free := room - size - minTextsSize(texts[i+1:]) - wire.EntrySize(t.name, "")
		if free <= 0 {
			continue
		}
		table[t.name] = fingerprint.Shorten(t.text, min(t.maxSize, free))
		size += wire.EntrySize(t.name, table[t.name])
	}
	return size
}

// shrinkHeaders shrinks table to at most limit bytes and maxHeaderCount entries, and lists in the header [headerCut]
// which others were cut. The first pass shortens long values and drops lists and tables, largest first. The second
// drops headers whole. Both spare Holdfast's own.
func shrinkHeaders(table amqp.Table, limit int) {
	excess := wire.TableSize(table) - limit
	if excess <= 0 && len(table) <= maxHeaderCount {
		return
	}
	var lost truncatedNames
	if earlierList, wasCut := table[headerCut]; wasCut { // the new list replaces it, and takes over its names
		excess -= wire.EntrySize(headerCut, earlierList)
		delete(table, headerCut)
		lost.addEarlier(earlierList)
	}
	excess += wire.EntrySize(headerCut, "") + maxCutList // make room for the new list
	for _, name := range truncatableBySize(table) {
		if excess <= 0 {
			break
		}
		if saved := truncateHeader(table, name, excess); saved > 0 {
			excess -= saved
			lost.add(name)
		}
	}
	for _, name := range truncatableBySize(table) {
		if excess <= 0 && len(table) < maxHeaderCount { // one entry stays free for the list
			break
		}
		excess -= dropHeader(table, name)
		lost.add(name)
	}
	table[headerCut] = lost.list()
}

// truncateHeader cuts a long value by up to excess bytes, and returns how much that saves. A list or a table cannot be
// cut, and is dropped.
func truncateHeader(table amqp.Table, name string, excess int) int {
	before := wire.EntrySize(name, table[name])
	switch v := table[name].(type) {
	case string:
		table[name] = broker.CutText(v, max(minTruncatedValue, len(v)-excess))
	case []byte:
		table[name] = v[:min(len(v), max(minTruncatedValue, len(v)-excess))]
	case amqp.Table, []any:
		return dropHeader(table, name)
	}
	return before - wire.EntrySize(name, table[name])
}

// dropHeader deletes a header, and returns how many bytes that saves.
func dropHeader(table amqp.Table, name string) int {
	size := wire.EntrySize(name, table[name])
	delete(table, name)
	return size
}

// truncatedNames are the names of headers that were cut or dropped, as far as there is
// room for them. The others are counted.
type truncatedNames struct {
	names   []any // strings, in the type of an AMQP list
	size    int   // of names, in bytes
	omitted int
}

func (l *truncatedNames) add(name string) {
	if slices.Contains(l.names, any(name)) {
		return
	}
	const roomForCount = minTruncatedValue // enough for the last entry, "… and 12 more"
	if size := wire.FieldSize(name); l.omitted == 0 && l.size+size <= maxCutList-roomForCount {
		l.names = append(l.names, name)
		l.size = l.size + size
		return
	}
	l.omitted++
}

// addEarlier adds the names that an earlier copy had recorded. A producer could have written that header too, so it
// skips whatever cannot be a header's name.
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

// truncatableBySize lists the headers that may be cut, the largest first. Holdfast's own are left out, unless they are
// too large to be genuine.
func truncatableBySize(table amqp.Table) []string {
	type entry struct {
		name string
		size int
	}
	var entries []entry
	for name, v := range table {
		size := wire.EntrySize(name, v)
		if size > maxCaptureField || !isOwnHeader(name) {
			entries = append(entries, entry{name, size})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.size, a.size), cmp.Compare(a.name, b.name))
	})
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.name
	}
	return names
}
