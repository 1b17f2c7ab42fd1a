package broker

// When a handler fails, Holdfast usually publishes a copy of the message with failure headers, which hold the error and
// the counts. This file names those headers, and converts between them and a [Capture].
//
// A copy waits in a delay queue for its retry, or is held for a longer time while a dependency is down, or is parked
// for a person, who can replay it. A lap is one hold. A delivery is settled when the consumer tells the broker its
// outcome, and one that ends without a settlement is a crash. The outbox is a table from which a service's messages are
// published.

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// Reason is why a message is parked. The set is closed.
type Reason string

// The reasons.
const (
	// ReasonVerdict: the handler said that it will never process the message.
	ReasonVerdict Reason = "verdict"

	// ReasonExhausted: the last attempt has failed.
	ReasonExhausted Reason = "exhausted"

	// ReasonLapsExhausted: the message was held as often as the policy allows.
	ReasonLapsExhausted Reason = "laps_exhausted"

	// ReasonMalformed: the body could not be decoded.
	ReasonMalformed Reason = "malformed"

	// ReasonNoncanonicalRoute: the message should have been held, but a held copy could not have returned to its queue,
	// for example because that queue is temporary.
	ReasonNoncanonicalRoute Reason = "noncanonical_route"

	// ReasonCrashLoop: too many deliveries of the message ended without a settlement.
	ReasonCrashLoop Reason = "crash_loop"

	// ReasonOversize: the message's own headers leave no room for a copy in a delay queue or a hold.
	ReasonOversize Reason = "oversize"

	// ReasonHalfDone: a call failed after its record in the inbox was committed, so its retry was skipped as a duplicate.
	// The message's work may be complete.
	ReasonHalfDone Reason = "half_done"
)

// HalfDoneType is the type of the error with which a message is parked for [ReasonHalfDone].
const HalfDoneType = "possibly half done"

// InHeader returns the reason as failure headers and metrics have it. A release refuses the headers of a reason that it
// does not know, and installed alerts would miss it. So ReasonHalfDone is written as ReasonVerdict, and is recognised by the
// error's type when it is read.
func (r Reason) InHeader() Reason {
	if r == ReasonHalfDone {
		return ReasonVerdict
	}
	return r
}

// A new reason also needs an alias in the root package, an alert and a line in the docs.
var reasons = []Reason{
	ReasonVerdict, ReasonExhausted, ReasonLapsExhausted, ReasonMalformed, ReasonNoncanonicalRoute, ReasonCrashLoop, ReasonOversize,
	ReasonHalfDone,
}

// Reasons returns all reasons.
func Reasons() []Reason { return slices.Clone(reasons) }

// ReasonList names all reasons, for help texts and errors.
func ReasonList() string {
	names := make([]string, len(reasons))
	for i, r := range reasons {
		names[i] = string(r)
	}
	return strings.Join(names, ", ")
}

// Valid reports whether r is one of the closed set.
func (r Reason) Valid() bool { return slices.Contains(reasons, r) }

// captureVersion is the version of the capture that this package writes. It reads no
// other version.
const captureVersion = 1

// The names of a capture's fields, as headers or attributes. Where a broker
// limits their number, a driver packs them into one.
const (
	HeaderPrefix        = "x-holdfast-"
	HeaderVersion       = HeaderPrefix + "version"
	HeaderID            = HeaderPrefix + "id"
	HeaderAttempt       = HeaderPrefix + "attempt"
	HeaderLap           = HeaderPrefix + "lap"
	HeaderCrashes       = HeaderPrefix + "crashes"
	HeaderReason        = HeaderPrefix + "reason"
	HeaderError         = HeaderPrefix + "error"
	HeaderErrorSHA256   = HeaderPrefix + "error-sha256"
	HeaderCause         = HeaderPrefix + "cause"
	HeaderQueue         = HeaderPrefix + "queue"
	HeaderExchange      = HeaderPrefix + "exchange"
	HeaderKey           = HeaderPrefix + "key"
	HeaderFirstFailedAt = HeaderPrefix + "first-failed-at"
	HeaderFailedAt      = HeaderPrefix + "failed-at"
	HeaderFirstError    = HeaderPrefix + "first-error"
	HeaderFailures      = HeaderPrefix + "failures"
	HeaderWait          = HeaderPrefix + "wait"
	headerNotBefore     = HeaderPrefix + "not-before"
	HeaderType          = HeaderPrefix + "type"
	HeaderHost          = HeaderPrefix + "host"
	HeaderRelease       = HeaderPrefix + "release"
	HeaderToken         = HeaderPrefix + "token"
	HeaderTrace         = HeaderPrefix + "trace"
	HeaderBrake         = HeaderPrefix + "brake"
	HeaderRefusedSince  = HeaderPrefix + "refused-since"
	HeaderExhausted     = HeaderPrefix + "exhausted"
	HeaderRecorded      = HeaderPrefix + "recorded"
	headerUnpublished   = HeaderPrefix + "unpublished"

	// HeaderRunAgain is set by a person, in an edit, to repeat the work of a message that is parked as possibly half
	// done: see [Capture].Recorded. It lacks HeaderPrefix, because an edit cannot set such headers.
	HeaderRunAgain = "x-run-again"

	// HeaderExpiration keeps the original's expiration. A copy must not have that itself, or the broker would delete it
	// while it waits. A driver writes the header. It is not part of Capture.
	HeaderExpiration = HeaderPrefix + "expiration"

	// HeaderReplayID and HeaderReplays are written by an operator's replay. They are
	// not part of the capture.
	HeaderReplayID = HeaderPrefix + "replay-id"
	HeaderReplays  = HeaderPrefix + "replays"

	// HeaderHearsay marks a copy whose origin (its first exchange, key and queue) is untrusted, because it comes from
	// headers that a producer may have forged. Later copies keep the mark, or copying would make a forged origin look
	// like Holdfast's own record. See [Stored].Hearsay.
	HeaderHearsay = HeaderPrefix + "hearsay"

	// HeaderUnconfirmed marks a message that an operator has exported to a file and imported again, if its queue of
	// origin was in doubt at the export. It keeps that doubt, since the broker's record that raised it may not survive
	// the import.
	HeaderUnconfirmed = HeaderPrefix + "unconfirmed"

	// HeaderImported marks a message that was put back into a queue from outside the broker. After an operator's import
	// from a file, its value names the line. [CopyPublisher.Return] sets it too, to a value that its caller chooses.
	HeaderImported = HeaderPrefix + "imported"

	// HeaderEdited says what an operator has changed in a message, and HeaderEditedBy
	// who it was. They stay as long as the message exists.
	HeaderEdited   = HeaderPrefix + "edited"
	HeaderEditedBy = HeaderPrefix + "edited-by"

	// HeaderPart marks one part of a body that was too large to be parked whole. It stays until the parts are joined.
	HeaderPart = HeaderPrefix + "part"

	// HeaderWatched marks a copy whose replayer waits for its outcome ([News]). Its value tells the copy from the others
	// of the same replay.
	HeaderWatched = HeaderPrefix + "watched"

	// HeaderReceipt marks a copy that a plan of the failure store has sent. It names the queue to which the consumer
	// reports the outcome: see [Collector].
	HeaderReceipt = HeaderPrefix + "receipt"

	// HeaderRepeat marks a copy that such a plan sends again, because nobody knows whether the broker has the first
	// one. Both have the same replay id.
	HeaderRepeat = HeaderPrefix + "repeat"

	// HeaderOutboxRepeat marks a message that an outbox publishes again, because nobody
	// knows whether the broker already has it. Its value is how often that has
	// happened, as a decimal.
	HeaderOutboxRepeat = HeaderPrefix + "outbox-repeat"

	// HeaderOutboxRepublished marks a message that the broker already had, and that a
	// person wants published again. Its value differs for each such request. A driver whose
	// broker drops duplicates must let one message through for each value.
	HeaderOutboxRepublished = HeaderPrefix + "outbox-republished"
)

// Capture holds the failure headers, the record that travels with a failed message. It has the counts, but not their
// limits, which belong to the consumer's policy. So lowering a limit never makes the headers of a waiting message
// invalid.
type Capture struct {
	// ID names the failure, for people and for deduplication. All copies of a message
	// have the same ID.
	ID string

	// Attempt is which attempt the delivery of this copy will be, from 1.
	Attempt int

	// Lap is how many holds the message has been through.
	Lap int

	// Crashes is how many deliveries ended without a settlement before this copy was
	// made.
	Crashes int

	// Reason is why the message is parked; empty on other copies.
	Reason Reason

	// Error is the text of the last error, which the consumer cuts at 2 KiB. ErrorSHA256 is the SHA-256 of the whole
	// text, in hex. Cause is the text of the error that it wraps.
	Error       string
	ErrorSHA256 string
	Cause       string

	// Origin is where the message was first published and consumed.
	Origin Origin

	// FirstFailedAt and FailedAt are the first and the last failure.
	FirstFailedAt time.Time
	FailedAt      time.Time

	// FirstError is the text of the first failure, cut at 512 bytes, and Failures is
	// the number of all failures. Both survive a replay, like ID, Origin and
	// FirstFailedAt.
	FirstError string
	Failures   int

	// Wait is how much of the handler's requested delay is left after this copy leaves its delay queue. A long delay
	// takes several passes through those queues. Wait is a duration and not a time, so each pass makes it shorter, and
	// no wrong clock can make it longer.
	Wait time.Duration

	// NotBefore is when the handler's requested delay ends, if more is left of it than the 24 hours that Wait can hold,
	// or on a copy that 0.0.1 has stored. [Capture.WaitLeft] reads both.
	NotBefore time.Time

	// Type is the type of the last error, such as "*pgconn.PgError"; empty where
	// its text says it all.
	Type string

	// Host is where the last failure happened, and Release the release of the service
	// that ran there.
	Host    string
	Release string

	// Token is the message id from the producer, verbatim. So it survives a tool that
	// gives copies new ids.
	Token string

	// Trace is the W3C traceparent of the attempt that failed first, so that every
	// later attempt can link to it. It is empty without a tracer.
	// It has a header of its own, because overwriting traceparent would cut off the producer's trace.
	Trace string

	// Brake is [BrakeNear], [BrakeOn] or empty, and only set on a parked copy. A consumer's brake pauses it when most
	// messages fail. With this header, a tool that reads parked messages can tell such a consumer from one that is
	// down.
	Brake string

	// RefusedSince is when the message was first postponed because the service was busy or otherwise at fault. That
	// spends no attempt, and this time limits how long it may go on. It is zero on a parked copy.
	RefusedSince time.Time

	// Exhausted says that the message is held because its only attempt has failed, and not because its handler has
	// asked for that. It is only needed for a policy with one attempt, where Attempt is 1 in both cases. Otherwise it
	// is false, since Attempt shows that the attempts have failed.
	Exhausted bool

	// Recorded is above 0 if a failed call may have committed the message's record in the inbox. A later call that
	// finds only duplicates then parks the message as possibly half done. If [HeaderRunAgain] has this number, the inbox
	// calls the message new instead. Recorded survives a replay.
	Recorded int

	// Unpublished says that this call has failed to publish a message. A later call that publishes has then done what was
	// missing, although it finds only duplicates. Unpublished survives a replay too.
	Unpublished bool
}

// What a parked message says about its consumer's brake.
const (
	BrakeNear = "near" // the next failure may pause the consumer
	BrakeOn   = "on"   // the consumer is paused
)

// WaitLeft returns how much longer a delivered copy must wait before it runs: Wait, or the time until NotBefore if that
// is longer. Unless Wait is full, NotBefore counts for at most 24 hours, since the writer's clock may have been wrong.
func (c *Capture) WaitLeft() time.Duration { return max(c.Wait, c.untilNotBefore()) }

// untilNotBefore returns the time that is left until NotBefore. The writer's clock may have been ahead, so the result
// is at most the delay that the handler asked for.
func (c *Capture) untilNotBefore() time.Duration {
	if c.NotBefore.IsZero() {
		return 0
	}
	requested := c.NotBefore.Sub(c.FailedAt)
	limit := maxWait
	if c.Wait == maxWait {
		limit = maxBackoff
	}
	left := max(min(time.Until(c.NotBefore), requested, limit), 0)
	return (left + time.Millisecond - 1).Truncate(time.Millisecond) // round up, since HeaderWait has whole milliseconds
}

// Each calls set for every header of c, in a fixed order. It leaves out fields whose absence means the same, because
// each header costs the client and the broker time on every copy. [ReadCapture] knows what a missing field means.
// Values are string or int64. Times are RFC 3339 in UTC, with nanoseconds.
func (c *Capture) Each(set func(name string, value any)) {
	c.each(func(name, v string) { set(name, v) }, func(name string, n int64) { set(name, n) })
}

// EachText is [Capture.Each] for brokers whose headers are text. Numbers are decimal. It saves an allocation for each field.
func (c *Capture) EachText(set func(name, value string)) {
	c.each(set, func(name string, n int64) { set(name, strconv.FormatInt(n, 10)) })
}

// each writes texts through set, and numbers through setNumber. A field that has its default is left out.
func (c *Capture) each(set func(name, value string), setNumber func(name string, value int64)) {
	text := func(name, v string, maxBytes int) {
		if v != "" {
			set(name, CutText(v, maxBytes))
		}
	}
	// Shorten cuts a stack trace by leaving out the libraries' frames first, so that its errors stay.
	errorText := func(name, v string) { text(name, fingerprint.Shorten(v, maxText), maxText) }
	at := func(name string, t time.Time) {
		if !t.IsZero() {
			set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	count := func(name string, n, byDefault int64) {
		if n != byDefault {
			setNumber(name, n)
		}
	}
	setNumber(HeaderVersion, captureVersion)
	text(HeaderID, c.ID, maxID)
	count(HeaderAttempt, int64(c.Attempt), 1)
	count(HeaderLap, int64(c.Lap), 0)
	count(HeaderCrashes, int64(c.Crashes), 0)
	text(HeaderReason, string(c.Reason.InHeader()), maxID)
	errorText(HeaderError, c.Error)
	if c.Failures != 1 || c.FirstError != c.Error { // after a single failure, a reader takes Error for it
		errorText(HeaderFirstError, c.FirstError)
	}
	text(HeaderErrorSHA256, c.ErrorSHA256, maxID)
	errorText(HeaderCause, c.Cause)
	set(HeaderQueue, c.Origin.Queue) // never cut, because ReadCapture compares it with the queue's name
	text(HeaderExchange, c.Origin.Exchange, maxRoute)
	text(HeaderKey, c.Origin.Key, maxRoute)
	if !c.FirstFailedAt.Equal(c.FailedAt) { // without it, a reader takes FailedAt
		at(HeaderFirstFailedAt, c.FirstFailedAt)
	}
	at(HeaderFailedAt, c.FailedAt)
	count(HeaderFailures, int64(c.Failures), 1)
	count(HeaderWait, c.Wait.Milliseconds(), 0)
	at(headerNotBefore, c.NotBefore)
	text(HeaderType, c.Type, maxName)
	text(HeaderHost, c.Host, maxName)
	text(HeaderRelease, c.Release, maxName)
	text(HeaderToken, c.Token, maxName)
	text(HeaderTrace, c.Trace, maxName)
	text(HeaderBrake, c.Brake, maxID)
	at(HeaderRefusedSince, c.RefusedSince)
	if c.Exhausted {
		set(HeaderExhausted, flagValue)
	}
	if c.Recorded > 0 { // as text, so that an older release passes it on in a form that every library can read
		set(HeaderRecorded, strconv.Itoa(c.Recorded))
	}
	if c.Unpublished {
		set(headerUnpublished, flagValue)
	}
}

// flagValue is the value of a header that is either set or missing.
const flagValue = "true"

// The longest texts of a capture, in bytes. Texts are cut when they are written. A reader cuts those that are only for
// people again, since anybody may have written them. But an id or a route that is too long makes the capture invalid,
// because Holdfast cannot have written it. No broker allows a real route that long, but the key of a Kafka record may
// be cut.
const (
	maxID    = 64      // of an id, and of other short values: a reason, a hash, a time
	maxRoute = 4 << 10 // of a queue, an exchange, a key
	maxName  = 1 << 10 // of a host, a release, a type, a token, a trace
	maxText  = 4 << 10 // of an error

	maxWait    = 24 * time.Hour // of the header with the rest of a delay
	maxBackoff = 32 * maxWait   // the longest backoff schedule, and so the longest delay that a handler can get
)

// ReadCapture reads the failure headers of a message into a [Capture]. It returns nil and no
// error if there is none, and an error if it is invalid. In both cases the message counts as a
// new one. get returns the value of a header: an integer of any width, a string or a byte
// string.
//
// queue is the queue from which the message is consumed. If a capture names another
// queue, somebody has moved the message, and the counts are not this consumer's. An
// empty queue accepts any capture.
//
// Anybody who can publish to the queue can write these headers. So a driver believes the whole
// capture only if the message came by a route that only Holdfast uses, such as its own exchange.
// Otherwise it keeps only the [Capture.History].
func ReadCapture(get func(name string) (any, bool), queue string) (*Capture, error) {
	if _, ok := get(HeaderVersion); !ok {
		return nil, nil
	}
	r := headerReader{get: get}
	// The two numbers of each count are its lowest valid value, and its value if the header is missing. A text that is
	// read with math.MaxInt may have any length, and is cut instead of being refused.
	if v := r.count(HeaderVersion, 1, 0); r.err == nil && v != captureVersion {
		return nil, fmt.Errorf("broker: capture: version %d is not %d", v, captureVersion)
	}
	c := &Capture{
		ID:          r.text(HeaderID, maxID),
		Attempt:     r.count(HeaderAttempt, 1, 1),
		Lap:         r.count(HeaderLap, 0, 0),
		Crashes:     r.count(HeaderCrashes, 0, 0),
		Reason:      Reason(r.text(HeaderReason, maxID)),
		Error:       fingerprint.Shorten(r.text(HeaderError, math.MaxInt), maxText),
		ErrorSHA256: CutText(r.text(HeaderErrorSHA256, math.MaxInt), maxID),
		Cause:       fingerprint.Shorten(r.text(HeaderCause, math.MaxInt), maxText),
		Origin: Origin{
			Exchange: r.text(HeaderExchange, maxRoute), Key: r.text(HeaderKey, maxRoute), Queue: r.text(HeaderQueue, maxRoute),
		},
		FirstFailedAt: r.time(HeaderFirstFailedAt),
		FailedAt:      r.time(HeaderFailedAt),
		FirstError:    fingerprint.Shorten(r.text(HeaderFirstError, math.MaxInt), maxText),
		Failures:      r.count(HeaderFailures, 0, 1),
		Wait:          time.Duration(r.count(HeaderWait, 0, 0)) * time.Millisecond,
		NotBefore:     readOptionalTime(get, headerNotBefore),
		RefusedSince:  readOptionalTime(get, HeaderRefusedSince),
		Exhausted:     readFlag(get, HeaderExhausted),
		Recorded:      readOptionalCount(get, HeaderRecorded),
		Unpublished:   readFlag(get, headerUnpublished),
		Type:          CutText(r.text(HeaderType, math.MaxInt), maxName),
		Host:          CutText(r.text(HeaderHost, math.MaxInt), maxName),
		Release:       CutText(r.text(HeaderRelease, math.MaxInt), maxName),
		Token:         CutText(r.text(HeaderToken, math.MaxInt), maxName),
		Trace:         CutText(r.text(HeaderTrace, math.MaxInt), maxName),
		Brake:         CutText(r.text(HeaderBrake, math.MaxInt), maxID),
	}
	c.restoreImplied()
	switch {
	case r.err != nil:
		return nil, r.err
	case c.ID == "" || strings.ContainsFunc(c.ID, invalidIDRune):
		return nil, fmt.Errorf("broker: capture: %s %.40q is not an id", HeaderID, c.ID)
	case c.Reason != "" && !c.Reason.Valid():
		return nil, fmt.Errorf("broker: capture: %s %.40q is not a known reason", HeaderReason, c.Reason)
	case c.Wait > maxWait:
		return nil, fmt.Errorf("broker: capture: %s is more than %v", HeaderWait, maxWait)
	case queue != "" && c.Origin.Queue != queue:
		return nil, fmt.Errorf("broker: capture: made for queue %.100q", c.Origin.Queue)
	}
	return c, nil
}

// restoreImplied fills in what a writer leaves out: two fields that only repeat the last failure, and the reason that
// the error's type implies.
func (c *Capture) restoreImplied() {
	if c.FirstFailedAt.IsZero() {
		c.FirstFailedAt = c.FailedAt
	}
	if c.FirstError == "" && c.Failures == 1 {
		c.FirstError = c.Error
	}
	if c.Reason == ReasonVerdict && c.Type == HalfDoneType {
		c.Reason = ReasonHalfDone
	}
}

// readOptionalTime reads a time, and ignores an invalid value instead of failing the whole capture. A writer leaves
// these headers out if they are not set, so a producer's header of that name may have stayed on a copy. That must not
// cost the message its counts.
func readOptionalTime(get func(string) (any, bool), name string) time.Time {
	r := headerReader{get: get}
	if t := r.time(name); r.err == nil {
		return t
	}
	return time.Time{}
}

// readFlag ignores an invalid value, for the same reason as readOptionalTime.
func readFlag(get func(string) (any, bool), name string) bool {
	r := headerReader{get: get}
	return r.text(name, maxID) == flagValue
}

// readOptionalCount ignores an invalid value, for the same reason as readOptionalTime.
func readOptionalCount(get func(string) (any, bool), name string) int {
	r := headerReader{get: get}
	return r.count(name, 0, 0)
}

// invalidIDRune reports whether r is forbidden in an id. People copy ids into shell commands, so a forged one must have
// no characters that are special there.
func invalidIDRune(r rune) bool {
	isDigit := '0' <= r && r <= '9'
	isLetter := ('A' <= r && r <= 'Z') || ('a' <= r && r <= 'z')
	return !isDigit && !isLetter && r != '-'
}

// CutText cuts s to at most n bytes, without splitting a character.
func CutText(s string, n int) string {
	n = max(n, 0)
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// headerReader keeps the first error, so that the caller reads as a list of fields.
type headerReader struct {
	get func(string) (any, bool)
	err error
}

func (r *headerReader) fail(name string, v any) {
	if r.err == nil {
		r.err = fmt.Errorf("broker: capture: %s has no valid value (%T)", name, v)
	}
}

// text reads a header of at most longest bytes. A missing one is "". Callers that cut the text themselves pass
// math.MaxInt.
func (r *headerReader) text(name string, longest int) string {
	var text string
	switch v, _ := r.get(name); v := v.(type) {
	case nil:
	case string:
		text = v
	case []byte:
		text = string(v)
	default:
		r.fail(name, v)
	}
	if len(text) > longest {
		r.fail(name, text)
		return ""
	}
	return text
}

// count reads a whole number from low to 2^31-1, or returns missing if the header is absent. The upper limit keeps a
// forged count from overflowing as it grows.
func (r *headerReader) count(name string, low int64, missing int) int {
	v, there := r.get(name)
	if !there {
		return missing
	}
	n, ok := toInt64(v)
	if !ok || n < low || n > math.MaxInt32 {
		r.fail(name, v)
		return missing
	}
	return int(n)
}

func (r *headerReader) time(name string) time.Time {
	s := r.text(name, maxID)
	if s == "" {
		return time.Time{}
	}
	t, err := time.Parse(time.RFC3339Nano, s)
	// A later copy writes this time again, in UTC. The conversion can take it beyond the four-digit years of RFC 3339,
	// as for 9999-12-31T23:00:00-05:00, and that copy would be unreadable.
	if year := t.UTC().Year(); err != nil || year < 0 || year > 9999 {
		r.fail(name, s)
	}
	return t
}

func toInt64(v any) (int64, bool) {
	switch v := v.(type) {
	case int:
		return int64(v), true
	case int8:
		return int64(v), true
	case int16:
		return int64(v), true
	case int32:
		return int64(v), true
	case int64:
		return v, true
	case uint8:
		return int64(v), true
	case uint16:
		return int64(v), true
	case uint32:
		return int64(v), true
	case string:
		n, err := strconv.ParseInt(v, 10, 64)
		return n, err == nil
	default:
		return 0, false
	}
}
