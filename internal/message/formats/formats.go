// Package formats has the user's settings for reading messages: the headers of their own retry code, and the schemas of
// their bodies.
//
// The drivers, the failure store and the console must all read a message alike. So the settings travel with it, in
// broker.Message.Formats. Whatever brings a message into the program attaches them: a driver, the store, a file or a
// console's client. Whoever makes a new message from a part of another passes them on.
package formats

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Formats says how to read a message. It is never changed once a message has it. nil means that nothing is set.
type Formats struct {
	Headers dlqformat.Custom

	// Schemas belongs to package content. Its type is hidden, because package broker must not link Avro and protobuf.
	Schemas any

	// Broker is the name of the message's broker in a failure store, which selects its schema registry. It is empty for a
	// message that comes from elsewhere.
	Broker string
}

// Get returns a copy of f, or the zero value if f is nil.
func (f *Formats) Get() Formats {
	if f == nil {
		return Formats{}
	}
	return *f
}

// Custom returns f.Headers, also if f is nil.
func (f *Formats) Custom() dlqformat.Custom { return f.Get().Headers }

// WithHeaders returns f with further headers, which count after those that it has.
func (f *Formats) WithHeaders(more dlqformat.Custom) *Formats {
	with := f.Get()
	has := with.Headers
	with.Headers = dlqformat.Custom{
		Error: slices.Concat(has.Error, more.Error), Origin: slices.Concat(has.Origin, more.Origin),
		Counter: slices.Concat(has.Counter, more.Counter), Remove: slices.Concat(has.Remove, more.Remove),
		Payload: slices.Concat(has.Payload, more.Payload),
	}
	return &with
}

// OfBroker returns f for a message of the named broker. With another broker's registry, a field that must be hidden
// could get another name, and show.
func (f *Formats) OfBroker(name string) *Formats {
	if f == nil || f.Broker == name {
		return f
	}
	of := *f
	of.Broker = name
	return &of
}
