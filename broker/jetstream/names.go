package jetstream

// This file names the driver's queues, streams and subjects.

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// source is a queue: a consumer of a stream.
type source struct{ stream, consumer string }

func (s source) String() string { return s.stream + "/" + s.consumer }

// backConsumer names the consumer of the work stream that reads the copies that have come back for s. A "+" is safe in
// a file name, which matters because the server names a folder after each consumer.
func (s source) backConsumer() string { return s.stream + "+" + s.consumer }

func parseSource(queue string) (source, error) {
	stream, consumer, ok := strings.Cut(queue, "/")
	if !ok || !validName(stream) || !validName(consumer) {
		return source{}, fmt.Errorf("%w: jetstream: a queue is STREAM/CONSUMER, a durable pull consumer of a stream, not %.100q", broker.ErrConfig, queue)
	}
	s := source{stream, consumer}
	if len(s.backConsumer()) > maxName {
		return source{}, fmt.Errorf("%w: jetstream: the names of stream and consumer have %d bytes together, and may have %d",
			broker.ErrConfig, len(s.backConsumer())-1, maxName-1)
	}
	return s, nil
}

// validName reports whether a server accepts name as the name of a stream or a consumer, and so as one token of a subject.
func validName(name string) bool {
	return name != "" && len(name) <= maxName && !strings.ContainsAny(name, ".*>/\\ \t\r\n\f")
}

// The suffixes that turn a source's name into the names of the queues with its failed messages. They are unambiguous,
// because a consumer's name has no dot.
const (
	parkedSuffix    = ".parked"
	holdSuffix      = ".hold"
	retrySuffix     = ".retry"
	dueSuffix       = ".due"       // copies that have come back, and are not delivered yet
	exhaustedSuffix = ".exhausted" // messages that have reached MaxDeliver
)

// deadSubjectsSuffix follows a stream's name, and selects its dead-letter subjects.
const deadSubjectsSuffix = ".dlq"

// streamOf returns the stream in any queue's name.
func streamOf(queue string) string {
	stream, _, _ := strings.Cut(queue, "/")
	return strings.TrimSuffix(stream, deadSubjectsSuffix)
}

// The kinds of wait, as tokens of a subject.
const (
	waitRetry = "retry"
	waitHold  = "hold"
)

// names builds the names of the driver's own streams and subjects.
type names struct{ ns string }

func (n names) workStream() string   { return strings.ReplaceAll(n.ns, ".", "_") + "-work" }
func (n names) parkedStream() string { return strings.ReplaceAll(n.ns, ".", "_") + "-parked" }

func (n names) backSubject(s source) string { return n.ns + ".back." + s.stream + "." + s.consumer }

func (n names) parkedSubject(s source) string { return n.ns + ".parked." + s.stream + "." + s.consumer }

func (n names) wait(s source, kind, id string) string {
	return n.ns + ".wait." + s.stream + "." + s.consumer + "." + kind + "." + id
}

// part returns the subject of part i of a copy that is too large for one message. It is in the stream that has the
// copy.
func (n names) part(s source, stream, id string, i int) string {
	token := id + "-" + strconv.Itoa(i)
	if stream == n.parkedStream() {
		return n.parkedSubject(s) + ".part." + token
	}
	return n.wait(s, waitRetry, token)
}

// partSubject matches the end of a part's subject in the work stream: an id from partsID (hex, or random base 32), a
// dash and a number. A retry's subject does not match, because it ends in [delivery.id], which has two dashes.
var partSubject = regexp.MustCompile(`\.wait\.[^.]+\.[^.]+\.` + waitRetry + `\.([0-9a-f]{32}|[A-Z2-7]{26,})-[0-9]+$`)

// isPartSubject tells a part from the retries, whose subjects it shares.
func isPartSubject(subject string) bool { return partSubject.MatchString(subject) }

func (n names) workSubjects() []string   { return []string{n.ns + ".wait.>", n.ns + ".back.>"} }
func (n names) parkedSubjects() []string { return []string{n.ns + ".parked.>"} }
