package jetstream

// This section reads a stream with dead letters or advisories as a queue. The queue STREAM is a whole stream.
// STREAM.dlq is only its advisories, and its subjects with a token such as "dlq".
//
// A subject's tokens are separated by dots. In a filter, * matches one token, and > all that remain.

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// maxListedSubjects is the most subjects of a stream that are searched for dead letters.
const maxListedSubjects = 10_000

const tooManySubjects = "the stream has too many subjects to list, so only those in its configuration and those like dlq.>, *.dlq and *.*.dlq were searched"

// usualDeadSubjects are the filters that are searched if a stream has too many subjects to list.
var usualDeadSubjects = []string{"dlq.>", "*.dlq", "*.dlq.>", "*.*.dlq", "*.*.dlq.>"}

func hasTooManySubjects(info *jetstream.StreamInfo) bool {
	return info.State.NumSubjects > maxListedSubjects
}

// openDeadLetterStream opens STREAM or STREAM.dlq. Either may have advisories, and copies that a service has made.
func (x *accountIndex) openDeadLetterStream(ctx context.Context, queue string) (*deadLetterQueue, error) {
	name, onlyDeadSubjects := strings.CutSuffix(queue, deadSubjectsSuffix)
	stream, err := x.conn.stream(ctx, name)
	if err != nil {
		return nil, err
	}
	info := stream.CachedInfo()
	if !x.names.isUserStream(info.Config) { // one of Holdfast's or the server's own, or a key-value or object store
		return nil, missingQueueError(queue)
	}
	filters := wholeStreamFilters(info.Config)
	if onlyDeadSubjects {
		filters, err = x.deadSubjects(ctx, stream)
		if err != nil {
			return nil, err
		}
	}
	q := &deadLetterQueue{keeps: info.Config.MaxAge}
	if len(filters) == 0 && hasTooManySubjects(info) { // the search was partial, so an empty queue is no all-clear
		q.incomplete = tooManySubjects
	}
	var ranges []*sequenceRange
	for _, filter := range filters {
		matching := &sequenceRange{conn: x.conn, stream: stream, filter: filter, to: info.State.LastSeq, removable: true}
		n, err := matching.count(ctx)
		if err != nil {
			return nil, err
		}
		q.count += n
		ranges = append(ranges, matching)
	}
	q.letters = func(yield func(*deadLetter, error) bool) { x.yieldLetters(ctx, ranges, yield) }
	return q, nil
}

// wholeStreamFilters returns the filters for a stream that has only dead letters. Usually that is everything. But a
// stream that keeps advisories may also keep the server's other events. The filters then select the advisories about
// failed messages, and the stream's subjects that are not the server's.
func wholeStreamFilters(cfg jetstream.StreamConfig) []string {
	filters := advisoryFilters(cfg)
	if len(filters) == 0 {
		return []string{">"}
	}
	return append(filters, slices.DeleteFunc(slices.Clone(cfg.Subjects), isSystemSubject)...)
}

// isSystemSubject reports whether subject is the server's, like $JS.EVENT.ADVISORY.>.
func isSystemSubject(subject string) bool { return strings.HasPrefix(subject, "$") }

// deadSubjects returns filters for the dead letters in a stream that also has other messages. It looks at the
// configured subjects, and at those of the stored messages, since orders.> does not show that there is an orders.dlq.
func (x *accountIndex) deadSubjects(ctx context.Context, stream jetstream.Stream) ([]string, error) {
	info := stream.CachedInfo()
	subjects := slices.Clone(info.Config.Subjects)
	searched := []string{">"}
	if hasTooManySubjects(info) {
		searched = usualDeadSubjects
	}
	for _, filter := range searched {
		counts, err := x.conn.subjectCounts(ctx, stream, filter)
		if err != nil {
			return nil, err
		}
		subjects = slices.AppendSeq(subjects, maps.Keys(counts))
	}
	filters := advisoryFilters(info.Config)
	for _, subject := range subjects {
		if filter := deadSubjectFilter(subject); filter != "" {
			filters = append(filters, filter)
		}
	}
	return widestSubjects(filters), nil // without repetitions, and without filters that another one includes
}

// deadSubjectFilter returns *.dlq.> for orders.dlq.7, and "" for a subject without such a word.
func deadSubjectFilter(subject string) string {
	tokens := strings.Split(subject, ".")
	at := slices.IndexFunc(tokens, isDeadLetterToken)
	if at < 0 || isSystemSubject(subject) {
		return ""
	}
	filter := strings.Repeat("*.", at) + tokens[at]
	if at < len(tokens)-1 {
		filter += ".>"
	}
	return filter
}

// isDeadLetterToken reports whether a token is a word such as "dlq", and nothing else. A subject's other tokens are
// often ids, which may contain any letters.
func isDeadLetterToken(token string) bool {
	// Unmistakable rules out words such as "failed", which live subjects have too. HasAffix finds the word at an end of the
	// token, and Source returns the rest: "orders" for "orders-dlq".
	return queuename.Unmistakable(token) && queuename.HasAffix(token) && queuename.Source(token) == ""
}

// yieldLetters yields the letters of each range in turn. Filters may overlap, so it skips the subjects of earlier ones.
func (x *accountIndex) yieldLetters(ctx context.Context, ranges []*sequenceRange, yield func(*deadLetter, error) bool) {
	var earlier []string
	for _, selected := range ranges {
		for l, err := range x.lettersIn(ctx, selected, earlier) {
			if !yield(l, err) || err != nil {
				return
			}
		}
		earlier = append(earlier, selected.filter)
	}
}

// lettersIn yields the dead letters of a range, without those whose subject matches a filter in except.
func (x *accountIndex) lettersIn(ctx context.Context, selected *sequenceRange, except []string) iter.Seq2[*deadLetter, error] {
	readRaw := selected.reader(ctx)
	// readAhead asks for batches: about n messages after a sequence. readEach converts those of a batch in parallel.
	return readAhead(func(after uint64, n int) ([]readItem[deadLetter], error) {
		list, rawErr := readRaw(after, n) // what was read before an error still counts
		letters, err := readEach(x.conn, list, func(raw rawItem) (readItem[deadLetter], error) {
			if matchesAny(except, raw.value.Subject) {
				return readItem[deadLetter]{position: raw.position}, nil // yields nothing, but moves the position on
			}
			l, err := x.readLetter(ctx, selected, raw.value)
			return readItem[deadLetter]{value: l, position: raw.position, bytes: len(l.raw.Data)}, err
		})
		return letters, cmp.Or(err, rawErr)
	})
}

// readLetter converts a stored advisory or copy to a dead letter, and records in its headers where it has failed. It
// may be called concurrently.
func (x *accountIndex) readLetter(ctx context.Context, from *sequenceRange, raw *jetstream.RawStreamMsg) (letter *deadLetter, err error) {
	info := from.stream.CachedInfo()
	letter = newDeadLetter(info.Config.Name, raw)
	letter.remove = func(ctx context.Context) error { return from.delete(ctx, raw.Sequence) }
	recorded := dlqformat.ReadNATSCopy(raw.Header) // what a service has written about the original, if anything
	switch a, isAdvisory := parseAdvisory(raw.Data); {
	case isAdvisory:
		err = x.followAdvisory(ctx, letter, a) // makes letter the message that a names, if that can be read
	case recorded.Subject != "" && recorded.Subject != raw.Subject:
		// A service's copy. One under its original subject does not count: its consumers get it again, as live work.
		err = x.resolveCopy(ctx, letter, recorded)
	case info.State.Consumers > 0 && !queuename.ForFailures(info.Config.Name) && deadSubjectFilter(raw.Subject) == "":
		// Neither the stream's name nor the subject speaks of failures, so the message may be live work.
		letter.unremovable = unsupported("to remove a message from stream %s, which has consumers, when nothing says that it has failed", info.Config.Name)
	}
	if info.Config.DenyDelete || info.Config.Sealed {
		letter.unremovable = unsupported("to remove a message from stream %s, which denies deletes: export it, and import it to its queue", info.Config.Name)
	}
	letter.setHeader(dlqformat.JetStreamStoredAs, raw.Subject)
	letter.setHeader(dlqformat.JetStreamFailedAt, raw.Time.UTC().Format(time.RFC3339Nano))
	return letter, err
}

// resolveCopy records in letter where a service's own copy has failed. The copy's headers name the original subject.
// That leads to a stream, and to a consumer if only one fits. Otherwise the whole stream counts as the queue.
func (x *accountIndex) resolveCopy(ctx context.Context, letter *deadLetter, recorded dlqformat.NATSCopy) error {
	letter.setHeader(dlqformat.JetStreamError, recorded.Error)
	letter.setHeader(dlqformat.JetStreamDeliveries, recorded.Deliveries)
	if !isPlainSubject(recorded.Subject) {
		return nil
	}
	x.resolving.Lock() // guards the index's cached lists
	defer x.resolving.Unlock()
	stream, err := x.streamFor(ctx, recorded.Subject)
	if stream == "" {
		return err
	}
	// These are the consumers in which messages may have failed. After an error, they may not be all.
	readers, err := x.serviceConsumers(ctx, stream)
	readers = slices.DeleteFunc(readers, func(info *jetstream.ConsumerInfo) bool {
		namesAnother := recorded.Consumer != "" && recorded.Consumer != info.Name
		return !consumerMatches(info.Config, recorded.Subject) || namesAnother
	})
	if slices.ContainsFunc(readers, isDurable) { // prefer those: an ephemeral consumer may only be watching
		readers = slices.DeleteFunc(readers, func(info *jetstream.ConsumerInfo) bool { return !isDurable(info) })
	}
	queue := stream
	namesAnotherStream := recorded.Stream != "" && recorded.Stream != stream // then its consumer is not one of these
	if len(readers) == 1 && !namesAnotherStream {
		queue = sourceOf(readers[0]).String()
	}
	letter.setOrigin(queue, stream, recorded.Subject)
	return err
}

// streamFor returns the stream that stores what is published under subject, or "".
func (x *accountIndex) streamFor(ctx context.Context, subject string) (string, error) {
	streams, err := x.userStreams(ctx)
	for _, s := range streams {
		if matchesAny(s.Config.Subjects, subject) {
			return s.Config.Name, nil
		}
	}
	return "", err
}

// isPlainSubject reports whether a replay may be published under subject, which comes from a header and could be
// anything. It refuses the server's subjects, white space, empty tokens and wildcards.
func isPlainSubject(subject string) bool {
	return !isSystemSubject(subject) && !strings.ContainsAny(subject, " \t\r\n\f") &&
		!slices.ContainsFunc(strings.Split(subject, "."), func(token string) bool { return token == "" || token == "*" || token == ">" })
}
