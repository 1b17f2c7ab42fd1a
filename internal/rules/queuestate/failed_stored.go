package queuestate

import (
	"strings"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Stored counts the messages that wait in a failure store, by the queue in which they have failed. The zero value is empty.
type Stored struct {
	bySource map[incident.Source]map[string]int64 // by place
	sources  map[incident.Source]int              // by place: how many queues its messages name
}

// Add counts the messages that the store has taken from a place. Their source has no queue if they name none.
func (s *Stored) Add(source incident.Source, place string, waiting int64) {
	if s.bySource == nil {
		s.bySource = map[incident.Source]map[string]int64{}
		s.sources = map[incident.Source]int{}
	}
	if s.bySource[source] == nil {
		s.bySource[source] = map[string]int64{}
	}
	s.bySource[source][place] += waiting
	if source.Queue != "" {
		s.sources[incident.Source{Broker: source.Broker, Queue: place}]++
	}
}

// ByPlace returns the messages of a queue. As in a list on the broker, they include the letters that name no queue, or
// only its topic, in a place that is named after it or whose other letters are all its own.
func (s *Stored) ByPlace(of incident.Source) map[string]int64 {
	found := map[string]int64{}
	for place, n := range s.bySource[of] {
		found[place] = n
	}
	topic, _, isGroup := strings.Cut(of.Queue, "/")
	for place, n := range s.bySource[incident.Source{Broker: of.Broker}] {
		_, hasOwn := s.bySource[of][place]
		isOnlySource := hasOwn && s.sources[incident.Source{Broker: of.Broker, Queue: place}] == 1
		if of.Queue != "" && (isOnlySource || queuename.NamedAfter(place, of.Queue) || queuename.NamedAfter(place, topic)) {
			found[place] += n
		}
	}
	if isGroup {
		for place, n := range s.bySource[incident.Source{Broker: of.Broker, Queue: topic}] {
			found[place] += n
		}
	}
	return found
}

// Of is the sum of [Stored.ByPlace].
func (s *Stored) Of(source incident.Source) (n int64) {
	for _, inPlace := range s.ByPlace(source) {
		n += inPlace
	}
	return n
}
