// Package dlqformat reads the dead letters of services that do not use Holdfast. Each library, such as Celery or
// Spring, records a failure in its own headers or in the body, and some teams write their own. This package knows those
// formats, and what a replay must remove so that the library processes the message afresh.
//
// Start with [Read] (why the message failed), [Origin] (where it failed), [PayloadOf] (what a replay sends) and
// [Refusal] (why it cannot be replayed). Each format is an entry of [libraries], mostly in a file named after its
// library. custom.go and wrapper.go read what a user's own retry code writes.
//
// Any producer can write the same headers. So this package only reports what a message says. Package triage decides
// what to believe.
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
	Type    string // the message's type property, as in AMQP
	Headers map[string]any
	Body    []byte

	Key          string // the routing key or Kafka key with which it came to Queue
	DeadLettered bool   // the broker itself moved it to Queue, as opposed to a library that published it there

	Custom Custom // what the user has said about the dead letters of their own retry code
}

// Record is a library's record of a failure. A field is zero if the library does not write it.
type Record struct {
	Library string
	ID      string // the library's own id of the message
	Task    string // the function, or the type of message, that failed

	Error     string // the error's text, or its stack trace
	ErrorType string // the class of the exception, or an error code
	Cause     string // the error behind Error, if the library records it apart
	FailedAt  time.Time
	Attempts  int    // including the first
	Host      string // the machine on which it failed
	Release   string // the version of the service that failed

	// DeletedBy is a phrase for people that says what may delete the dead letter before they get to it, such as an
	// expiry that the library sets.
	DeletedBy string

	// Republishes is true if the library retries by publishing to the exchange that delivered the message, without
	// waiting for the broker's answer. A replay delivers through an exchange of Holdfast, so such a retry is lost
	// unless the service may write there.
	Republishes bool

	// GroupedByQueue concerns dead letters without an error, which Holdfast normally groups by Task. It is true if an
	// earlier release of Holdfast grouped this format by the source queue instead. The group ids of that release must
	// still select these dead letters, so their group's title keeps the queue.
	GroupedByQueue bool
}

// library describes one library's dead-letter format. Only name and read are required. The comment of each entry is its
// section in docs/reference/libraries.md, so it speaks to users.
type library struct {
	name string

	// read reports false if the dead letter is not this library's.
	read func(DeadLetter) (Record, bool)

	// claim returns where the message failed, or the zero Claim if the library has not recorded that. It is called a
	// claim because a producer could have forged the headers.
	claim func(deadLetterQueue string, h table) Claim

	// claimFromLetter is set instead of claim if it needs more than the headers, such as the body or the key.
	claimFromLetter func(DeadLetter) Claim

	// payload extracts the original body, for a library that wraps it or encodes it again.
	payload func(DeadLetter) Payload

	// commonlyNamedHeaders returns further headers that a replay removes. Their names are common, such as RequestID, so
	// they count as this library's only if they appear together.
	commonlyNamedHeaders func(table, Custom) []string

	// A replay removes the headers in fields, and those that begin with one of prefixes.
	fields, prefixes []string

	// resetForReplay resets what a header's name alone does not reveal, such as a counter in a nested table.
	resetForReplay func(table)
}

// libraries is in order of precedence: the first that recognises a dead letter explains it. The list begins with those
// that write their headers only when a message fails. Later ones, such as Celery, may also write them when they
// publish, and the consumer that failed may have used another library.
var libraries = []library{
	eventBridge, scheduler, lambda, springCloudStream, quarkus, karafka,
	easyNetQ, symfony, massTransit, nServiceBus, rebus, sneakers, spring, springKafka, kafkaConnect, kafkaStreams, shareGroup,
	watermill, rascal, comq, brighter, celery, dramatiq, laravel, pubSub, jetStream, amqp10,
}

// Read returns the record of the library that dead-lettered l, or the zero Record. Its cost does not grow with the size
// of the payload, except in Celery's envelope and in a failure report of EasyNetQ, Lambda, old Sneakers or the user's
// own code.
func Read(l DeadLetter) Record {
	r := readLibrary(l)
	r = withCustom(r, l)
	r = withSQSSentTime(r, l.Headers)
	r.Error = textfmt.WithoutPasswords(r.Error)
	r.Cause = textfmt.WithoutPasswords(r.Cause)
	return r
}

func readLibrary(l DeadLetter) Record {
	lib, r := libraryOf(l)
	r.Library = lib.name
	for _, name := range []*string{&r.ID, &r.Task, &r.ErrorType, &r.Host, &r.Release} {
		truncated := (*name)[:min(len(*name), maxName)]
		*name = strings.ToValidUTF8(truncated, "") // the cut may have split a character
	}
	return r
}

// libraryOf returns the format of l and its record, or zero values. [jsonWrapper] comes last: if a library has
// dead-lettered a body that looks like a wrapper, that whole body is the message that failed.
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

// isWrapper reports whether the body of l is a failure report of the user's own code, with the message inside.
func isWrapper(l DeadLetter) bool {
	lib, _ := libraryOf(l)
	return lib.name == jsonWrapper.name
}

// maxName limits the ids and names in a Record, in bytes. Holdfast's own failure headers have the same limit.
const maxName = 1 << 10

// FailureField reports whether a library, or the user's own retry code, adds this header when a message fails. A replay
// removes such headers.
func FailureField(name string, c Custom) bool {
	begins := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return c.isOwnFailureField(name) || slices.ContainsFunc(libraries, func(lib library) bool {
		return slices.Contains(lib.fields, name) || slices.ContainsFunc(lib.prefixes, begins)
	})
}

// Renew removes the traces of failures that [FailureField] cannot recognise by a header's name alone, so that a
// replayed copy gets all its attempts. It changes headers, but copies a nested table before it changes that.
func Renew(headers map[string]any, c Custom) {
	for _, name := range AddedFields(headers, c) {
		delete(headers, name)
	}
	for _, lib := range libraries {
		if lib.resetForReplay != nil {
			lib.resetForReplay(headers)
		}
	}
}

// AddedFields returns the names of failure headers that are too common for [FailureField], such as Lambda's RequestID.
// They count only if the library's other headers are there too.
func AddedFields(headers map[string]any, c Custom) (names []string) {
	for _, lib := range libraries {
		if lib.commonlyNamedHeaders != nil {
			names = append(names, lib.commonlyNamedHeaders(headers, c)...)
		}
	}
	return names
}
