package rabbitmq

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// This file names the headers that the driver adds to the failure headers. It decides which headers a copy keeps, and
// makes them fit to publish.

const (
	// headerSeq numbers the messages of a publisher. The broker returns a message that it cannot route, and this
	// number tells which publish that was: a message id is the user's and may repeat. It is stored with the copy, and
	// hidden from everyone who reads one.
	headerSeq = broker.HeaderPrefix + "seq"

	// headerUserID keeps the user-id property of a message that somebody else
	// published. The broker refuses to take it from us.
	headerUserID = optional.HeaderUserID

	// headerCut lists the headers whose values were cut to make a message fit.
	headerCut = broker.HeaderPrefix + "cut"

	// headerArrival is on a message that the failure store has put back into its queue. It keeps what no client may
	// publish: the broker's dead-letter headers, and the exchange by which the message first came. All other copies
	// lose it, so a producer cannot smuggle one through Holdfast's exchanges.
	headerArrival = broker.HeaderPrefix + "arrival"

	// RabbitMQ's own headers, and the fields of an x-death entry. A name that ends in "-" is a prefix.
	headerDeath         = "x-death"
	headerFirstDeath    = "x-first-death-"
	headerLastDeath     = "x-last-death-"
	headerDeliveryCount = wire.HeaderDeliveryCount
	headerAcquiredCount = "x-acquired-count"
	headerFirstQueue    = headerFirstDeath + "queue"
	headerFirstExchange = headerFirstDeath + "exchange"
	headerFirstReason   = headerFirstDeath + "reason"
	deathRoutingKeys    = "routing-keys"
	deathQueue          = "queue"
	deathExchange       = "exchange"
	deathReason         = "reason"
	deathTime           = "time"
	deathExpiration     = "original-expiration"
)

// setSeq numbers a publish. That is the last header that a copy gets, so it also turns Holdfast's numbers and bools
// into strings, since some libraries cannot read other headers.
func setSeq(headers amqp.Table, seq int64) {
	headers[headerSeq] = strconv.FormatInt(seq, 10)
	headersToText(headers)
}

// seqOf reads what setSeq wrote.
func seqOf(headers amqp.Table) (int64, bool) {
	seq, err := strconv.ParseInt(headerText(headers[headerSeq]), 10, 64)
	return seq, err == nil
}

// isBrokerHeader reports whether a header belongs to one delivery, and is stripped from every copy. Those are:
// - the broker's counts of deliveries, which describe the original;
// - its record of dead-lettering: RabbitMQ 3 trusts an x-death that a client sends, and may drop the copy as a cycle;
// - despite the function's name, three of Holdfast's own notes on a single copy.
func isBrokerHeader(name string) bool {
	switch name {
	case headerDeliveryCount, headerAcquiredCount, headerSeq, headerArrival, headerRenewedAt:
		return true
	}
	return isDeathHeader(name)
}

// keptOnCopy reports whether a copy keeps a header. Failure headers are written anew.
func keptOnCopy(name string) bool { return !isBrokerHeader(name) && !broker.CaptureField(name) }

// isOwnHeader reports whether a header is one that Holdfast needs on a copy, and keeps in place when others must give
// way. The prefix [broker.HeaderPrefix] alone does not show that, since another client can use it too.
func isOwnHeader(name string) bool {
	switch name {
	case headerSeq, headerUserID, headerAside, headerUnreadable, headerArrival, headerRenewedAt, headerDeadLetter,
		broker.HeaderHearsay, broker.HeaderExpiration, broker.HeaderReplayID, broker.HeaderReplays,
		broker.HeaderWatched, broker.HeaderImported, broker.HeaderUnconfirmed, broker.HeaderEdited,
		broker.HeaderEditedBy, broker.HeaderReceipt, broker.HeaderRepeat, broker.HeaderPart,
		broker.HeaderOutboxRepeat, broker.HeaderOutboxRepublished:
		return true
	}
	return broker.CaptureField(name) // a failure header
}

// keptOnFreshCopy reports whether a header goes on a copy that starts again as a new message, as in a replay. Such a
// copy loses what failures have added, but keeps the records of the original's expiration, user-id and cut headers.
func keptOnFreshCopy(m *broker.Message, name string) bool {
	switch name {
	case broker.HeaderExpiration, headerUserID, headerCut:
		return true
	}
	return !isBrokerHeader(name) && !broker.FailureFieldOf(m, name) // which also covers other libraries' headers
}

// routingHeaders maps the headers from which RabbitMQ takes more routing keys to the names under which copies carry
// them. The broker applies CC and BCC on publishing and again on dead-lettering. So with them, a producer could steer a
// copy to any queue, through exchanges that only Holdfast may use.
var routingHeaders = map[string]string{"CC": broker.HeaderPrefix + "CC", "BCC": broker.HeaderPrefix + "BCC"}

// restoreRouting restores the original names of a copy's routing headers.
func restoreRouting(headers amqp.Table) {
	for name, renamed := range routingHeaders {
		if v, there := headers[renamed]; there {
			headers[name] = v
			delete(headers, renamed)
		}
	}
}

// filterHeaders returns a new table with the headers that want accepts. It also renames the [routingHeaders]. Values
// are shared: nobody may change them.
func filterHeaders(headers map[string]any, want func(string) bool) amqp.Table {
	const spareEntries = 12 // for failure headers; only a hint, which saves growing the map
	table := make(amqp.Table, len(headers)+spareEntries)
	for name, v := range headers {
		if want(name) {
			table[name] = v
		}
	}
	for name, renamed := range routingHeaders {
		if v, there := table[name]; there {
			table[renamed] = v
			delete(table, name)
		}
	}
	return table
}

// headerUnreadable marks a message that could not be read whole. A consumer parks it as malformed, for a person to see,
// and the header stays on that copy. Its value is either the bytes of the headers that the client cannot parse, or a
// text that says what the broker could not convert from AMQP 1.0.
const headerUnreadable = broker.HeaderPrefix + "unreadable"

// unreadableError explains why a message cannot be handled, given the value of its [headerUnreadable].
func unreadableError(lost any) error {
	if why, isText := lost.(string); isText {
		return classified(broker.ErrUnsupported, "RabbitMQ cannot convert the message, which came over AMQP 1.0, for AMQP 0.9.1 (%.1000s): change what its producer sends", why)
	}
	return classified(broker.ErrUnsupported, "no client reads all headers of the message: they are nested too deep, "+
		"too many, too large or of an unknown type, or they repeat the broker's count; %s has them as the bytes that were sent, as far as there was room", headerUnreadable)
}

// ownHeaders is for the frame sanitizer, which rewrites incoming headers that the AMQP client could not read. It says
// which headers to keep first, and how many entries to leave free for Holdfast's.
var ownHeaders = wire.OwnHeaders{Unreadable: headerUnreadable, Match: isOwnHeader, Reserve: captureFields}

// Some headers and properties make RabbitMQ close the channel or the connection when they are published again. A copy
// then carries them inside one header, where the broker ignores them.

const (
	// headerAside stores values that the broker would refuse in their usual place: text properties by name, and headers
	// in a nested table. This driver restores them when it reads the copy.
	headerAside  = broker.HeaderPrefix + "aside"
	asideHeaders = "headers"
	asideReplyTo = "reply-to"

	// directReplyTo is the pseudo-queue that a caller names for direct reply-to. The broker replaces it
	// with the real address, except in messages that come over AMQP 1.0. It closes the channel of anybody
	// else who publishes it.
	directReplyTo = "amq.rabbitmq.reply-to"
)

// stashReplyTo moves a reply address that the broker would refuse into [headerAside].
func stashReplyTo(m *amqp.Publishing) {
	if m.ReplyTo == directReplyTo {
		m.ReplyTo = ""
		m.Headers[headerAside] = amqp.Table{asideReplyTo: directReplyTo}
	}
}

// textProperties are the text properties of a message by their names.
func textProperties(id, correlation, replyTo, contentType, encoding, kind, app *string) map[string]*string {
	return map[string]*string{
		"message-id": id, "correlation-id": correlation, asideReplyTo: replyTo, "content-type": contentType,
		"content-encoding": encoding, "type": kind, "app-id": app,
	}
}

// strip reduces a copy that the broker has rejected to its body and Holdfast's own headers, and moves the rest into
// [headerAside]. It returns false if that was done before. It also returns false for a message without Holdfast's
// failure headers, because its reader may not be Holdfast, and would not restore anything.
func (req *publishRequest) strip() bool {
	m := &req.msg
	if _, hasFailureHeaders := m.Headers[broker.HeaderVersion]; req.stripped || !hasFailureHeaders {
		return false
	}
	req.stripped = true
	own, others, aside := amqp.Table{}, amqp.Table{}, amqp.Table{}
	for name, v := range m.Headers {
		if isOwnHeader(name) {
			own[name] = v
		} else {
			others[name] = v
		}
	}
	if before, found := own[headerAside].(amqp.Table); found {
		aside = maps.Clone(before)
	}
	for name, p := range textProperties(&m.MessageId, &m.CorrelationId, &m.ReplyTo, &m.ContentType, &m.ContentEncoding, &m.Type, &m.AppId) {
		if *p != "" {
			aside[name] = *p
		}
	}
	if m.UserId != "" {
		own[headerUserID] = m.UserId
	}
	aside[asideHeaders] = others
	own[headerAside] = aside
	req.msg = amqp.Publishing{Headers: own, Body: m.Body, Timestamp: m.Timestamp, Priority: m.Priority, DeliveryMode: m.DeliveryMode}
	return true
}

// restoreStashed moves the values in [headerAside] back to their usual places. A producer can write that header too, so
// it ignores texts that are too long for a property, and headers that are Holdfast's or the broker's.
func restoreStashed(d *amqp.Delivery) {
	aside, found := d.Headers[headerAside].(amqp.Table)
	if !found {
		return
	}
	for name, to := range textProperties(&d.MessageId, &d.CorrelationId, &d.ReplyTo, &d.ContentType, &d.ContentEncoding, &d.Type, &d.AppId) {
		if s := headerText(aside[name]); s != "" && len(s) <= wire.MaxShortString {
			*to = s
		}
	}
	delete(d.Headers, headerAside)
	others, _ := aside[asideHeaders].(amqp.Table)
	for name, v := range others {
		if !isOwnHeader(name) && !isBrokerHeader(name) {
			d.Headers[name] = v
		}
	}
}

var (
	// These of Holdfast's headers are numbers or booleans in memory, and strings on the wire.
	numberHeaders = []string{
		broker.HeaderVersion, broker.HeaderAttempt, broker.HeaderLap, broker.HeaderCrashes,
		broker.HeaderFailures, broker.HeaderWait, broker.HeaderReplays,
	}
	boolHeaders = []string{broker.HeaderHearsay, broker.HeaderUnconfirmed}
)

// headersToText turns Holdfast's headers into strings before a message is published. Its reader may be another library,
// and some of those requeue a message for ever if a header has another type.
func headersToText(headers amqp.Table) {
	for _, name := range numberHeaders {
		switch v := headers[name].(type) {
		case int, int32, int64:
			headers[name] = fmt.Sprint(v)
		}
	}
	for _, name := range boolHeaders {
		if v, is := headers[name].(bool); is {
			headers[name] = strconv.FormatBool(v)
		}
	}
	if names, is := headers[headerCut].([]any); is {
		lines := make([]string, len(names))
		for i, name := range names {
			lines[i] = headerText(name)
		}
		headers[headerCut] = strings.Join(lines, "\n")
	}
}

// headersFromText undoes headersToText on a message that Holdfast published, so that handlers and stored copies have
// the same types whichever release wrote it. Such a message has its sequence number as a string.
func headersFromText(headers amqp.Table) {
	if _, ours := headers[headerSeq].(string); !ours {
		return
	}
	if lines, is := headers[headerCut].(string); is && len(lines) <= maxCutList {
		var names []any
		for name := range strings.SplitSeq(lines, "\n") {
			names = append(names, name)
		}
		headers[headerCut] = names
	}
	if dlqformat.TextOnly(headers) { // a message of the library Watermill, which reads only string headers
		return
	}
	for _, name := range numberHeaders {
		if s, is := headers[name].(string); is {
			if n, err := strconv.ParseInt(s, 10, 64); err == nil {
				headers[name] = n
			}
		}
	}
	for _, name := range boolHeaders {
		if headers[name] == "true" {
			headers[name] = true
		}
	}
}

// A message's headers must fit into one AMQP frame, which by default has 131,072 bytes. Holdfast's copy of a failed
// message adds failure headers to the original's, so this section makes them fit. It shortens the error texts first. If
// the copy must not fail, as when it is parked, it also cuts the original's headers.
//
// Sizes are those on the wire: wire.TableSize for all headers, wire.EntrySize for a name with its value, and
// wire.FieldSize for a value alone.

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
