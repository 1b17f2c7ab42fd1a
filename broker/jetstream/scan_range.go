package jetstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// A sequenceRange (names.go) selects messages of a stream by subject and sequence. This file reads and deletes them
// without a consumer, so that nothing counts as a delivery. It also has the basic lookups of streams and consumers.
//
// A range has ownNames only in one of Holdfast's own streams, where a large message may be stored in parts. The two
// texts given to request are the call's name for errors, and its API subject, by which a refused permission is noticed.

// stream looks up a stream. It also remembers the stream's subjects in c.subjects, for publishers.
func (c *conn) stream(ctx context.Context, name string) (jetstream.Stream, error) {
	stream, err := request(ctx, c, "stream "+name, "STREAM.INFO."+name, retryOnTimeout(func(ctx context.Context) (jetstream.Stream, error) {
		return c.js.Stream(ctx, name)
	}))
	if err == nil {
		c.subjects.remember(name, stream.CachedInfo().Config.Subjects)
	}
	return stream, err
}

// undelivered returns the messages that a consumer has not delivered yet. It excludes those that await an ack or a
// redelivery. They are removable only in a work queue, where no other consumer has the same message.
func (c *conn) undelivered(ctx context.Context, s source) (*sequenceRange, error) {
	info, err := c.consumerInfo(ctx, s)
	if err != nil {
		return nil, err
	}
	stream, err := c.stream(ctx, s.stream)
	if err != nil {
		return nil, err
	}
	state, cfg := stream.CachedInfo().State, stream.CachedInfo().Config
	// A consumer has either one FilterSubject or a list of FilterSubjects. A read takes only one, so next applies the list.
	run := &sequenceRange{
		conn: c, stream: stream, filter: info.Config.FilterSubject, extraFilters: info.Config.FilterSubjects,
		from: info.Delivered.Stream + 1, to: state.LastSeq, removable: cfg.Retention == jetstream.WorkQueuePolicy,
	}
	if info.NumPending == 0 {
		run.to = 0 // an empty range
	}
	return run, nil
}

// consumerInfo looks up a pull or push consumer. The result always has a TimeStamp.
func (c *conn) consumerInfo(ctx context.Context, s source) (*jetstream.ConsumerInfo, error) {
	subject := "CONSUMER.INFO." + s.stream + "." + s.consumer
	return request(ctx, c, "consumer "+s.String(), subject, retryOnTimeout(func(ctx context.Context) (*jetstream.ConsumerInfo, error) {
		var consumer interface { // the client has separate lookups and types for pull and push consumers
			CachedInfo() *jetstream.ConsumerInfo
		}
		consumer, err := c.js.Consumer(ctx, s.stream, s.consumer)
		if errors.Is(err, jetstream.ErrNotPullConsumer) {
			consumer, err = c.js.PushConsumer(ctx, s.stream, s.consumer)
		}
		if err != nil {
			return nil, err
		}
		info := consumer.CachedInfo()
		info.TimeStamp = serverTime(info.TimeStamp)
		return info, nil
	}))
}

// serverTime falls back on our own clock: before NATS 2.10, answers have no time.
func serverTime(reported time.Time) time.Time {
	if reported.IsZero() {
		return time.Now()
	}
	return reported
}

// next returns the first message of the range after a sequence, or nil.
func (r *sequenceRange) next(ctx context.Context, after uint64) (*jetstream.RawStreamMsg, error) {
	for {
		seq := max(r.from, after+1)
		if seq > r.to {
			return nil, nil
		}
		m, err := r.get(ctx, seq)
		switch {
		case errors.Is(err, jetstream.ErrMsgNotFound):
			return nil, nil
		case err != nil:
			return nil, err
		case m.Sequence > r.to:
			return nil, nil
		case len(r.extraFilters) == 0 || matchesAny(r.extraFilters, m.Subject):
			return m, nil
		}
		after = m.Sequence
	}
}

// get reads the first message from seq on that matches r.filter. It returns a large message with its parts joined.
func (r *sequenceRange) get(ctx context.Context, seq uint64) (*jetstream.RawStreamMsg, error) {
	filter := r.filter
	if filter == "" {
		filter = ">"
	}
	m, err := r.conn.getMessage(ctx, r.streamName(), getRequest{Sequence: seq, Filter: filter})
	if err != nil || r.ownNames == nil {
		return m, err
	}
	return m, r.conn.joinParts(ctx, *r.ownNames, r.source, r.streamName(), m)
}

// joinParts restores a large message that Holdfast has split into parts (copy_parts.go), which its headerParts lists.
// It changes m in place, and leaves other messages alone.
func (c *conn) joinParts(ctx context.Context, n names, s source, stream string, m *jetstream.RawStreamMsg) error {
	if m.Header[headerParts] == nil {
		return nil
	}
	header, body, err := c.readParts(ctx, n, s, stream, m.Header)
	switch {
	case errors.Is(err, errPartsGone): // show what is left; the empty header marks it for partsGone
		m.Header[headerParts] = []string{}
	case err != nil:
		return err
	default:
		m.Header = header
		m.Data = body
	}
	return nil
}

// partsGone reports whether m was split into parts that joinParts could not find.
func partsGone(m *jetstream.RawStreamMsg) bool {
	parts, named := m.Header[headerParts]
	return named && len(parts) == 0
}

func (r *sequenceRange) streamName() string { return r.stream.CachedInfo().Config.Name }

// remove deletes one message, and then its parts if it has any. It succeeds if the message is already gone.
func (r *sequenceRange) remove(ctx context.Context, m *jetstream.RawStreamMsg) error {
	err := r.delete(ctx, m.Sequence)
	if err == nil && r.ownNames != nil {
		r.conn.dropParts(r.streamName(), m.Header)
	}
	return err
}

func (r *sequenceRange) checkRemovable() error {
	if !r.removable {
		return unsupported("to remove a message from stream %s for one of its consumers: consume it", r.streamName())
	}
	return nil
}

// delete deletes the message at seq.
func (r *sequenceRange) delete(ctx context.Context, seq uint64) error {
	if err := r.checkRemovable(); err != nil {
		return err
	}
	name := r.streamName()
	_, err := request(ctx, r.conn, "delete from stream "+name, "STREAM.MSG.DELETE."+name, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, r.stream.DeleteMsg(ctx, seq)
	})
	// The client gives this error for a message that is already gone, and for other refusals alike. A read tells which.
	if errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) && r.conn.isDeleted(ctx, name, seq) {
		return nil
	}
	if errors.Is(err, broker.ErrUnreachable) {
		return errors.Join(broker.ErrUnknown, err) // the server may have deleted it
	}
	return err
}

func (c *conn) isDeleted(ctx context.Context, stream string, seq uint64) bool {
	_, err := c.getMessage(ctx, stream, getRequest{Sequence: seq})
	return errors.Is(err, jetstream.ErrMsgNotFound)
}

func matchesAny(filters []string, subject string) bool {
	for _, f := range filters {
		if matches(f, subject) {
			return true
		}
	}
	return false
}

// matches reports whether a subject matches a filter, in which * stands for one token, and > for all that remain.
func matches(filter, subject string) bool {
	for {
		want, filterRest, moreFilter := strings.Cut(filter, ".")
		have, rest, more := strings.Cut(subject, ".")
		switch {
		case want == ">":
			return true
		case want != "*" && want != have:
			return false
		case !moreFilter || !more: // one of them is at its last token, so the other must be too
			return moreFilter == more
		}
		filter = filterRest
		subject = rest
	}
}

// A scan shows an operator the messages of a queue. It reads the stream with STREAM.MSG.GET, which returns one message,
// so it sends many requests at once. A consumer or the direct API would read more with each, but needs other
// permissions and changes to the stream.

const (
	// These bound a batch, in messages and in bytes. Larger batches save round trips, and cost memory.
	maxReadAhead      = 512
	maxReadAheadBytes = 8 << 20

	// maxReadAheadAge is how long a message is used after it was read. Somebody else may remove it meanwhile.
	maxReadAheadAge = time.Second

	// These bound the open requests. A server drops a client for which 64 MiB of responses wait. Half of that leaves
	// room for base64, which makes bodies a third larger.
	maxParallelReads     = 64
	maxParallelReadBytes = 32 << 20
)

// readItem is what a scan has read at a position: a stream's sequence, or a place in a list, counted from 1. Its value
// is nil if there is nothing to show, but the scan still moves past it.
type readItem[T any] struct {
	value    *T
	position uint64
	bytes    int
}

// readAhead yields the values that read returns, until read returns nothing or an error. read must return about n items
// that follow the position after, without gaps. The batches start at one item, so that a scan which ends early reads
// little, and grow while the caller keeps up.
func readAhead[T any](read func(after uint64, n int) ([]readItem[T], error)) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		var after uint64        // the position of the last item that was dealt with
		ceiling := maxReadAhead // the largest batch; it falls to what the caller gets through within maxReadAheadAge
		for n := 1; ; {
			items, err := read(after, n) // from here on, n is the size of the next batch
			readAt := time.Now()
			ceiling = min(ceiling+ceiling/8+1, maxReadAhead) // it recovers slowly, by an eighth
			n = min(8*n, ceiling)                            // the first batches are 1, 8, 64 and 512
			for i, item := range items {
				// If the rest is stale, read it again, in smaller batches. The first item always counts, to ensure progress.
				if i > 0 && time.Since(readAt) > maxReadAheadAge {
					ceiling = i
					n = min(n, i)
					break
				}
				if item.value != nil && !yield(item.value, nil) {
					return
				}
				after = item.position
				// Ask for no more than fit if all are as large as this one, but for at least one. Its size may be 0.
				n = min(n, 1+maxReadAheadBytes/(1+item.bytes))
			}
			if err != nil {
				yield(nil, err)
			}
			if err != nil || len(items) == 0 {
				return
			}
		}
	}
}

// parallelReads is how many requests may be open if no message has more than largest bytes.
func parallelReads(largest int64) int {
	fit := maxParallelReadBytes / max(largest, 1)
	return int(min(max(fit, 1), maxParallelReads))
}

// readEach reads an item for each key, several at once, and returns them in the order of the keys. It ends early at an
// error, or once it has maxReadAheadBytes.
func readEach[K, T any](c *conn, keys []K, read func(K) (readItem[T], error)) (items []readItem[T], err error) {
	type result struct {
		item readItem[T]
		err  error
	}
	bytes := 0
	for some := range slices.Chunk(keys, parallelReads(c.nc.MaxPayload())) {
		results := sift.InParallel(some, func(key K) result {
			item, err := read(key)
			return result{item, err}
		})
		for _, r := range results {
			if r.err != nil {
				return items, r.err
			}
			items = append(items, r.item)
			bytes += r.item.bytes
		}
		if bytes >= maxReadAheadBytes {
			break
		}
	}
	return items, nil
}

type rawItem = readItem[jetstream.RawStreamMsg]

// all yields the messages of the range. It ends after an error.
func (r *sequenceRange) all(ctx context.Context) iter.Seq2[*jetstream.RawStreamMsg, error] {
	return readAhead(r.reader(ctx))
}

// reader returns a function for [readAhead]. Other subjects share the stream, so the sequences of the range's messages
// are unknown, and each read needs the result of the one before. To read in parallel all the same, it cuts the next
// sequences into segments, and reads through all of them at once. If the range's messages were 10 sequences apart in
// the last batch, a segment for 8 of them is 80 sequences long.
func (r *sequenceRange) reader(ctx context.Context) func(after uint64, n int) ([]rawItem, error) {
	distance := uint64(1)                                                                   // between two of the range's messages, as the last batch suggests
	largestMessage := min(r.conn.nc.MaxPayload(), int64(r.stream.CachedInfo().State.Bytes)) // none exceeds its stream
	maxSegments := parallelReads(largestMessage)
	return func(after uint64, n int) (items []rawItem, err error) {
		after = max(after+1, r.from) - 1 // skip ahead to the start of the range
		segments := make([]*segment, min(n, maxSegments))
		perSegment := n / len(segments)
		length := distance * uint64(perSegment)
		for i := range segments {
			from := after + uint64(i)*length
			segments[i] = &segment{after: from, to: from + length}
		}
		var bytes atomic.Int64 // that all segments together have read
		// The distance is an estimate, so a segment may have more messages than its share. Each gets some slack,
		// because an unfinished one wastes the reads of all later segments.
		maxItems := 2*perSegment + 4
		errs := sift.InParallel(segments, func(s *segment) error { return s.read(ctx, r, maxItems, &bytes) })
		joinedTo := after // items has all of the range's messages up to this sequence
		for i, s := range segments {
			for _, item := range s.items {
				if item.position > joinedTo { // an earlier segment may have read past its end, and found it too
					items = append(items, item)
					joinedTo = item.position
				}
			}
			// A segment is unfinished after an error, at a limit, or at the end of the range. The later ones would leave
			// a gap then, so their items and errors are dropped.
			if joinedTo < s.to {
				err = errs[i]
				break
			}
		}
		distance = medianDistance(items)
		return items, err
	}
}

// segment covers the sequences above after, up to and including to. Reading advances after. A read returns the next
// matching message however far away it is, so the last item may lie beyond to.
type segment struct {
	after, to uint64
	items     []rawItem
}

// read fills s.items. It ends early after maxItems messages, or when all segments together have enough bytes.
func (s *segment) read(ctx context.Context, r *sequenceRange, maxItems int, bytes *atomic.Int64) error {
	for s.after < s.to && len(s.items) < maxItems {
		m, err := r.next(ctx, s.after)
		if m == nil { // an error, or the end of the range
			return err
		}
		size := len(m.Data) + headersSize(m.Header)
		s.items = append(s.items, rawItem{m, m.Sequence, size})
		s.after = m.Sequence
		if bytes.Add(int64(size)) >= maxReadAheadBytes {
			break
		}
	}
	return nil
}

// medianDistance returns the typical difference between the sequences of neighbouring items, at least 1.
func medianDistance(items []rawItem) uint64 {
	distances := []uint64{1} // so that there is a result for fewer than two items
	for i := 1; i < len(items); i++ {
		distances = append(distances, items[i].position-items[i-1].position)
	}
	slices.Sort(distances)
	return distances[len(distances)/2]
}

// getRequest asks for the message at a sequence or, with a filter, for the first from there on whose subject matches the
// filter.
type getRequest struct {
	Sequence uint64 `json:"seq,omitempty"`
	Filter   string `json:"next_by_subj,omitempty"`
	LastOf   string `json:"last_by_subj,omitempty"` // instead, the last message of this subject
}

// getResponse is the server's response: the message with its metadata, or an error.
type getResponse struct {
	Message *struct {
		Subject  string    `json:"subject"`
		Sequence uint64    `json:"seq"`
		Header   []byte    `json:"hdrs"`
		Data     []byte    `json:"data"`
		Time     time.Time `json:"time"`
	} `json:"message"`
	Error *jetstream.APIError `json:"error"`
}

// getMessage reads a message of a stream without consuming it. The client's own call uses the direct API where the stream allows
// it. That API mixes sequence and status into the message's headers. A message that already has such headers (republished,
// or with a status) is then mistaken for another message, or for the end of the stream.
func (c *conn) getMessage(ctx context.Context, stream string, r getRequest) (*jetstream.RawStreamMsg, error) {
	what := "read stream " + stream
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	m, err := c.apiRequest(ctx, what, "STREAM.MSG.GET."+stream, body)
	if err != nil {
		return nil, err
	}
	var answer getResponse
	switch err := json.Unmarshal(m.Data, &answer); {
	case err != nil:
		return nil, fmt.Errorf("jetstream: %s: the answer cannot be read: %w: %w", what, broker.ErrUnreachable, err)
	case answer.Error != nil:
		return nil, classify(what, answer.Error)
	case answer.Message == nil:
		return nil, fmt.Errorf("jetstream: %s: the answer has no message: %w", what, broker.ErrUnreachable)
	}
	found := answer.Message
	// Headers that cannot be read are shown as none, as the client does with a
	// delivery: one such message must not hide those behind it.
	header, _ := nats.DecodeHeadersMsg(found.Header)
	return &jetstream.RawStreamMsg{
		Subject: found.Subject, Sequence: found.Sequence, Header: header, Data: found.Data, Time: found.Time,
	}, nil
}
