package jetstream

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

// backConsumer reads returned copies for s. A "+" is unambiguous and safe in a file name: the server names a folder
// after each consumer.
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

// The suffixes of a source's companion queues. A consumer's name has no dot.
const (
	parkedSuffix    = ".parked"
	holdSuffix      = ".hold"
	retrySuffix     = ".retry"
	dueSuffix       = ".due"
	exhaustedSuffix = ".exhausted"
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

func (n names) back(s source) string   { return n.ns + ".back." + s.stream + "." + s.consumer }
func (n names) parked(s source) string { return n.ns + ".parked." + s.stream + "." + s.consumer }

func (n names) wait(s source, kind, id string) string {
	return n.ns + ".wait." + s.stream + "." + s.consumer + "." + kind + "." + id
}

// part is the subject of a part of a copy, in the stream that has the copy.
func (n names) part(s source, stream, id string, i int) string {
	token := id + "-" + strconv.Itoa(i)
	if stream == n.parkedStream() {
		return n.parked(s) + ".part." + token
	}
	return n.wait(s, waitRetry, token)
}

// partSubject matches the end of a part's subject in the work stream, with either form of partsID. The id of a
// delivery has two dashes.
var partSubject = regexp.MustCompile(`\.wait\.[^.]+\.[^.]+\.` + waitRetry + `\.([0-9a-f]{32}|[A-Z2-7]{26,})-[0-9]+$`)

// isPartSubject tells a part from the retries, whose subjects it shares.
func isPartSubject(subject string) bool { return partSubject.MatchString(subject) }

func (n names) workSubjects() []string   { return []string{n.ns + ".wait.>", n.ns + ".back.>"} }
func (n names) parkedSubjects() []string { return []string{n.ns + ".parked.>"} }
