package jetstream

// The server publishes an advisory when a message is exhausted, or a client terminates it. If a stream keeps those
// advisories, Holdfast treats each as a dead letter, and shows the message to which it points. An accountIndex caches
// what one search has looked up about the account's streams.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// The subjects of advisories about failed messages. STREAM.CONSUMER follows.
const (
	maxDeliveriesPrefix = advisoryPrefix + "CONSUMER.MAX_DELIVERIES."
	terminatedPrefix    = advisoryPrefix + "CONSUMER.MSG_TERMINATED."
)

func (s source) advisorySubject(prefix string) string { return prefix + s.stream + "." + s.consumer }

// advisory is the server's report that it will not deliver a message again.
type advisory struct {
	Type       string    `json:"type"`
	Time       time.Time `json:"timestamp"`
	Stream     string    `json:"stream"`
	Consumer   string    `json:"consumer"`
	Sequence   uint64    `json:"stream_seq"`
	Deliveries int       `json:"deliveries"`
	Reason     string    `json:"reason"` // that the client gave for a termination
	Domain     string    `json:"domain"` // which of several linked JetStream systems has published it
}

func parseAdvisory(body []byte) (a advisory, ok bool) {
	err := json.Unmarshal(body, &a)
	if err != nil || !strings.HasPrefix(a.Type, "io.nats.jetstream.advisory.") {
		return a, false
	}
	return a, a.Sequence > 0 && validName(a.Stream) && validName(a.Consumer)
}

func (a advisory) source() source { return source{a.Stream, a.Consumer} }

// reasonUnder returns why the message failed, which the advisory's subject shows. It returns "" if the server would not
// publish this advisory under that subject.
func (a advisory) reasonUnder(subject string) string {
	switch subject {
	case a.source().advisorySubject(maxDeliveriesPrefix):
		return reasonMaxDeliver
	case a.source().advisorySubject(terminatedPrefix):
		return reasonTerminated
	}
	return ""
}

// advisoryFilters returns a subject filter for each of the two kinds of advisory that the stream keeps. A subject of
// the stream counts for that if it begins with $JS., so a general wildcard such as > does not.
func advisoryFilters(cfg jetstream.StreamConfig) []string {
	isNotKept := func(filter string) bool {
		keeps := func(subject string) bool {
			return strings.HasPrefix(subject, "$JS.") && subjectsOverlap(subject, filter)
		}
		return !slices.ContainsFunc(cfg.Subjects, keeps)
	}
	return slices.DeleteFunc([]string{maxDeliveriesPrefix + ">", terminatedPrefix + ">"}, isNotKept)
}

// advisedSequences returns the sequences that the consumer's stored advisories of one kind (prefix) name. It skips the
// advisories of an earlier consumer of that name. keeper is the stream that stores them, or nil.
func (x *accountIndex) advisedSequences(ctx context.Context, info *jetstream.ConsumerInfo, prefix string) (found map[uint64]bool, keeper *jetstream.StreamInfo, err error) {
	subject := sourceOf(info).advisorySubject(prefix)
	name, err := x.streamFor(ctx, subject)
	if name == "" { // no stream stores them, or the lookup has failed
		return nil, nil, err
	}
	stream, err := x.conn.stream(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	found = map[uint64]bool{}
	advisories := &sequenceRange{conn: x.conn, stream: stream, filter: subject, to: stream.CachedInfo().State.LastSeq}
	for raw, err := range advisories.all(ctx) {
		if err != nil {
			return nil, nil, err
		}
		if a, ok := parseAdvisory(raw.Data); ok && !a.Time.Before(info.Created) {
			found[a.Sequence] = true
		}
	}
	return found, stream.CachedInfo(), nil
}

// followAdvisory replaces the content of letter, which is the stored advisory a, with the message that the advisory
// names. Removing letter then acknowledges that message and deletes the advisory. If the message cannot be read, letter
// stays the advisory, and a header says why.
func (x *accountIndex) followAdvisory(ctx context.Context, letter *deadLetter, a advisory) error {
	reason := a.reasonUnder(letter.raw.Subject)
	if reason == "" {
		// Anybody who can publish to the stream can write a body like an advisory's. Following that would let them have
		// any message shown, copied and acknowledged.
		letter.setHeader(dlqformat.JetStreamMissing, "it was not published under the server's subject")
		return nil
	}
	stream, original, err := x.advisedMessage(ctx, a)
	switch {
	case isAny(err, broker.ErrMissing, jetstream.ErrMsgNotFound):
		letter.setHeader(dlqformat.JetStreamMissing, fmt.Sprintf("stream %s no longer has its message %d", a.Stream, a.Sequence))
	case isAny(err, errOtherDomain, errInBucket):
		letter.setHeader(dlqformat.JetStreamMissing, err.Error())
	case err != nil:
		return err
	default:
		letter.raw = newDeadLetter(a.Stream, original).raw // without any headers that would pass for the driver's own
		letter.stream = a.Stream
		removeAdvisory := letter.remove
		letter.remove = func(ctx context.Context) error {
			if err := x.settleAdvised(ctx, stream, a, original); err != nil {
				return err
			}
			return removeAdvisory(ctx)
		}
	}
	letter.setServerRecord(a.source(), reason, a.Sequence, a.Deliveries) // where and why it failed, even if it is missing
	letter.setHeader(dlqformat.JetStreamError, a.Reason)
	return nil
}

var (
	errOtherDomain = errors.New("its message is in another JetStream domain")
	errInBucket    = errors.New("its message is in a bucket, which Holdfast does not read")
)

// advisedMessage reads the message that an advisory names, and looks up its stream at the same time.
func (x *accountIndex) advisedMessage(ctx context.Context, a advisory) (jetstream.Stream, *jetstream.RawStreamMsg, error) {
	if err := x.checkDomain(ctx, a.Domain); err != nil {
		return nil, nil, err
	}
	var raw *jetstream.RawStreamMsg
	var readErr error
	var reading sync.WaitGroup
	reading.Go(func() { raw, readErr = x.conn.getMessage(ctx, a.Stream, getRequest{Sequence: a.Sequence}) })
	stream, err := x.conn.stream(ctx, a.Stream)
	reading.Wait()
	if err != nil {
		return nil, nil, err
	}
	if isBucket(stream.CachedInfo().Config) { // the stream behind a key-value or object store
		return nil, nil, errInBucket
	}
	if !x.names.isUserStream(stream.CachedInfo().Config) { // Holdfast's own streams, and those for MQTT, are not shown
		return nil, nil, jetstream.ErrMsgNotFound
	}
	// If both the message and its stream are newer than the advisory, a recreated stream has reused the sequence.
	if readErr == nil && raw.Time.After(a.Time) && stream.CachedInfo().Created.After(a.Time) {
		readErr = jetstream.ErrMsgNotFound
	}
	return stream, raw, readErr
}

// checkDomain refuses an advisory from another JetStream domain. Advisories travel between linked servers (leaf nodes),
// so a local stream of the same name may be a different one.
func (x *accountIndex) checkDomain(ctx context.Context, domain string) error {
	if domain == x.conn.params.domain {
		return nil
	}
	// The URL need not name the domain of the server to which it leads, so ask for that.
	account, err := request(ctx, x.conn, "account", "INFO", x.conn.js.AccountInfo)
	if err == nil && account.Domain != domain {
		return errOtherDomain
	}
	return err
}

// settleAdvised makes the consumer forget the message that an advisory names: it acknowledges it, and may delete it. It
// leaves the message alone if the consumer is gone, was created again, or has not reached it: the message may then be
// delivered anew.
func (x *accountIndex) settleAdvised(ctx context.Context, stream jetstream.Stream, a advisory, original *jetstream.RawStreamMsg) error {
	info, err := x.conn.consumerInfo(ctx, a.source())
	switch {
	case errors.Is(err, broker.ErrMissing):
		return nil
	case err != nil:
		return err
	case info.Created.After(a.Time), a.Sequence > info.Delivered.Stream:
		return nil
	}
	return x.settleExhausted(ctx, stream, info, original)
}
