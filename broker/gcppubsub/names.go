package gcppubsub

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// The suffixes of a source's companion queues. Failed messages wait in them: for a person (-parked), until they are due
// (-hold, -retry), or for the consumer (-back). -dead gets Pub/Sub's own dead letters.
const (
	parkedSuffix = "-parked"
	holdSuffix   = "-hold"
	retrySuffix  = "-retry"
	backSuffix   = "-back"
	deadSuffix   = "-dead" // only a declaration creates it
)

const (
	// minID and maxID bound the length of a topic's or subscription's id. That is the last part of its full name, such
	// as projects/P/subscriptions/ID.
	minID, maxID = 3, 255

	longestSuffix = len(parkedSuffix)
)

// source is a subscription that a user has named as a queue.
type source struct {
	queue string // the name that failure headers record: its id, or its full name if it is in another project
	path  string // its full name
	base  string // prefix of the ids of its companion queues

	namedTopic string // the full name of the topic in TOPIC/SUBSCRIPTION, or empty
}

// ownQueue is one of the driver's queues: a topic, and the subscription of the same id that keeps what is published to
// it. A source's "companion" queues, to which its failed messages are copied, are of this kind.
type ownQueue struct{ project, id string }

func (p ownQueue) topic() string        { return "projects/" + p.project + "/topics/" + p.id }
func (p ownQueue) subscription() string { return "projects/" + p.project + "/subscriptions/" + p.id }

// names builds the names of the driver's own topics and subscriptions.
type names struct{ project, namespace string }

// source parses the name of a queue: an id, TOPIC/SUBSCRIPTION, or a full name. A subscription in the driver's project
// gets its id as its name, however it was written, so that the name in a failed message's headers matches.
func (n names) source(queue string) (source, error) {
	project, id := n.project, queue
	var namedTopic string
	if rest, ok := strings.CutPrefix(queue, "projects/"); ok {
		project, id, _ = strings.Cut(rest, "/subscriptions/")
	} else if topic, rest, ok := strings.Cut(queue, "/"); ok && validLengthAndID(topic) {
		id = rest
		namedTopic = n.topic(topic)
	}
	if project == "" || strings.Contains(project, "/") || !validLengthAndID(id) {
		return source{}, fmt.Errorf("%w: gcppubsub: a queue is a subscription's id, or projects/P/subscriptions/S, or TOPIC/SUBSCRIPTION, not %.200q", broker.ErrConfig, queue)
	}
	s := source{queue: id, base: id, path: "projects/" + project + "/subscriptions/" + id, namedTopic: namedTopic}
	if project != n.project { // its companions are in the driver's project, so their ids include its own project
		s.queue = s.path
		// A project can be named like example.com:shop, but an id must have no colon.
		s.base = strings.ReplaceAll(project, ":", ".") + "-" + id
	}
	if n.namespace != "" {
		s.base = n.namespace + "-" + s.base
	}
	if len(s.base)+longestSuffix > maxID {
		return source{}, fmt.Errorf("%w: gcppubsub: the ids of Holdfast's subscriptions for %.100q would have more than %d bytes", broker.ErrConfig, queue, maxID)
	}
	return s, nil
}

func (n names) ownQueue(s source, suffix string) ownQueue {
	return ownQueue{n.project, s.base + suffix}
}

// receiptQueue names the queue on which consumers report the outcomes of replays to a failure store. Without a
// namespace, its id is holdfast-box-NAME.
func (n names) receiptQueue(name string) ownQueue {
	return ownQueue{n.project, cmp.Or(n.namespace, label) + "-box-" + name}
}

// isReserved reports whether id has the form of a companion queue's id, whether or not the source exists.
func (n names) isReserved(id string) bool {
	return slices.ContainsFunc([]string{parkedSuffix, holdSuffix, retrySuffix, backSuffix, deadSuffix}, func(suffix string) bool {
		_, is := n.sourceOf(ownQueue{n.project, id}.subscription(), suffix)
		return is
	})
}

// sourceOf reverses ownQueue. It returns the source, in the driver's project, whose companion queue with that suffix is
// the subscription path. It returns false if path is no such name.
func (n names) sourceOf(path, suffix string) (source, bool) {
	id := path[strings.LastIndexByte(path, '/')+1:]
	// Guess the source by trimming, and check the guess by building the name again.
	s, err := n.source(strings.TrimSuffix(strings.TrimPrefix(id, n.namespace+"-"), suffix))
	return s, err == nil && n.ownQueue(s, suffix).subscription() == path
}

// topic returns the full name of a topic. name is its id in the driver's project, or a full name already.
func (n names) topic(name string) string {
	if strings.HasPrefix(name, "projects/") {
		return name
	}
	return "projects/" + n.project + "/topics/" + name
}

// shortTopic is the id of a topic of our project, or otherwise its full name.
func (n names) shortTopic(path string) string {
	return strings.TrimPrefix(path, "projects/"+n.project+"/topics/")
}

// shortSubscription is the id of a subscription of our project, or otherwise its full name.
func (n names) shortSubscription(path string) string {
	return strings.TrimPrefix(path, "projects/"+n.project+"/subscriptions/")
}

func validLengthAndID(id string) bool { return validID(id) && len(id) >= minID && len(id) <= maxID }

// validID reports whether Pub/Sub accepts id, ignoring its length. An id begins with a letter, but not with "goog".
func validID(id string) bool {
	if id == "" || strings.HasPrefix(id, "goog") {
		return false
	}
	for i, r := range id {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z':
		case i > 0 && strings.ContainsRune("0123456789-_.~+%", r):
		default:
			return false
		}
	}
	return true
}
