// Package dlqformat knows what other libraries write on a message that they dead-letter, and what a replay
// must remove so that they process it again. Each library has one file.
//
// Any producer can write the same headers. So this package only reports what a message
// says. Package triage decides what to believe.
package dlqformat

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// DeadLetter is a dead-lettered message. Tables in its headers may have a driver's own type.
type DeadLetter struct {
	Queue   string // the queue in which it waits
	Type    string // the property
	Headers map[string]any
	Body    []byte

	Key          string // with which it came to Queue
	DeadLettered bool   // by the broker
}

// Record is a library's record of a failure. A field is zero if the library does not write it.
type Record struct {
	Library string
	ID      string // that the library gave the message
	Task    string // the function, or the type of message, that failed

	Error     string
	ErrorType string
	Cause     string
	FailedAt  time.Time
	Attempts  int
	Host      string
	Release   string

	// DeletedBy tells people what will remove the message from its queue.
	DeletedBy string

	// Republishes is true if the library retries by publishing to the exchange that delivered
	// the message. It does not wait for the broker's answer.
	Republishes bool

	// GroupedByQueue is true if a release has grouped such letters by their queue, and not by Task. Those ids must still select them.
	GroupedByQueue bool
}

// library describes one library's dead-letter format. Only name and read are required.
type library struct {
	name string

	// read reports false if the letter is not this library's.
	read func(DeadLetter) (Record, bool)

	// claim returns the zero Claim if the library has recorded no origin.
	claim func(place string, h table) Claim

	// claimOfLetter replaces claim where the headers are not enough.
	claimOfLetter func(DeadLetter) Claim

	// payload is for a library whose letters do not have the body of the message.
	payload func(DeadLetter) Payload

	// added returns the headers that a replay removes, if their names count only together.
	added func(table) []string

	// A replay removes the headers in fields, and those that begin with one of prefixes.
	// renew removes what cannot be told by its name alone.
	fields, prefixes []string
	renew            func(table)
}

// libraries begins with those that only mark a message when it fails. The marks of the
// later ones may also be those of a producer whose consumer uses another library.
var libraries = []library{
	eventBridge, scheduler, lambda, springCloudStream, quarkus, karafka,
	easyNetQ, symfony, massTransit, nServiceBus, rebus, sneakers, spring, springKafka, kafkaConnect, kafkaStreams, shareGroup,
	watermill, rascal, comq, brighter, celery, dramatiq, laravel, pubSub, jetStream, amqp10,
}

// Read returns the record of the library that dead-lettered l, or the zero Record. Its cost does not grow
// with the size of the payload, except in Celery's envelope and in a report of EasyNetQ, Lambda, old Sneakers or a site's own code.
func Read(l DeadLetter) Record {
	r := readLibrary(l)
	r = withCustom(r, l.Headers)
	r = withSQS(r, l.Headers)
	r.Error = textfmt.WithoutPasswords(r.Error)
	r.Cause = textfmt.WithoutPasswords(r.Cause)
	return r
}

func readLibrary(l DeadLetter) Record {
	lib, r := libraryOf(l)
	r.Library = lib.name
	for _, name := range []*string{&r.ID, &r.Task, &r.ErrorType, &r.Host, &r.Release} {
		cut := (*name)[:min(len(*name), maxName)]
		*name = strings.ToValidUTF8(cut, "") // the cut may have split a character
	}
	return r
}

// libraryOf returns the format of l, or the zero library. In a library's letter, a wrapper is the message that failed.
func libraryOf(l DeadLetter) (library, Record) {
	for _, lib := range libraries {
		if r, ok := lib.read(l); ok {
			return lib, r
		}
	}
	if r, ok := jsonWrapper.read(l); ok {
		return jsonWrapper, r
	}
	return library{}, Record{}
}

// isWrapper reports whether l is a site's own report of a failure.
func isWrapper(l DeadLetter) bool {
	lib, _ := libraryOf(l)
	return lib.name == jsonWrapper.name
}

// maxName is the most bytes of a name in a Record, as in the failure headers.
const maxName = 1 << 10

// FailureField reports whether a library adds this header when a message fails.
func FailureField(name string) bool {
	begins := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return isCustomFailureField(name) || slices.ContainsFunc(libraries, func(lib library) bool {
		return slices.Contains(lib.fields, name) || slices.ContainsFunc(lib.prefixes, begins)
	})
}

// Renew removes what failures have added and [FailureField] cannot tell by its name. It
// copies a nested table before it changes it.
func Renew(headers map[string]any) {
	for _, name := range AddedFields(headers) {
		delete(headers, name)
	}
	for _, lib := range libraries {
		if lib.renew != nil {
			lib.renew(headers)
		}
	}
}

// AddedFields returns those headers of a failure whose names are so common that they count only together.
func AddedFields(headers map[string]any) (names []string) {
	for _, lib := range libraries {
		if lib.added != nil {
			names = append(names, lib.added(headers)...)
		}
	}
	return names
}
