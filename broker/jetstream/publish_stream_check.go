package jetstream

import (
	"errors"
	"sync"
)

// errOtherStream means that a subject has moved since its stream was looked up.
var errOtherStream = errors.New("another stream has stored it")

// streamSubjects has the subjects of each stream, as of its last lookup.
type streamSubjects struct{ byStream sync.Map }

func (s *streamSubjects) remember(stream string, subjects []string) {
	s.byStream.Store(stream, subjects)
}

func (s *streamSubjects) forget(stream string) { s.byStream.Delete(stream) }

// omitStreamCheck takes Nats-Expected-Stream off a message for a user's stream, if that stream has its subject. The server
// stores the header, and refuses the messages of a service that passes its headers on to another stream.
func (s *streamSubjects) omitStreamCheck(m outgoing, stream string) {
	if subjects, known := s.byStream.Load(stream); known && matchesAny(subjects.([]string), m.Subject) {
		delete(m.Header, headerExpectStream)
	}
}
