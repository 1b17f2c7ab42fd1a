package queues

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// ParkedByHandType is the error type of a message that a person has parked. Released readers know no further reason.
const ParkedByHandType = "ParkedByHand"

// IsParkedByHand reports whether m was parked by a person, so that its consumer is not Holdfast's.
func IsParkedByHand(m *broker.Stored) bool {
	return m.Capture != nil && m.Capture.Reason == broker.ReasonVerdict && m.Capture.Type == ParkedByHandType
}

const parkedBy = " was parked by "

// CauseOfParking keeps the suspect's id, so that it also names the copy.
func CauseOfParking(id, by, why string) string {
	return strings.TrimSuffix(id+parkedBy+by+": "+why, ": ")
}

var idHeader = regexp.MustCompile(`(?i)^(x[-_])?(task|job|message|event|ce)[-_]?id$`)

// HasIDInHeader reports whether m has the id in a header, where taskiq and other producers put it.
func HasIDInHeader(m *broker.Stored, id string) bool {
	for name, value := range m.Message.Headers {
		if idHeader.MatchString(name) && fmt.Sprint(value) == id {
			return true
		}
	}
	return false
}

// WasParkedAs reports whether m is parked by hand, and had this id for holdfast park. A stream sequence does not count,
// because a number may be another message's own id.
func WasParkedAs(m *broker.Stored, id string) bool {
	if !IsParkedByHand(m) || !strings.Contains(m.Capture.Cause, parkedBy) {
		return false
	}
	const hashLength = 12 // of a suspect's id on RabbitMQ, which may happen to have only decimal digits
	isSequence := len(id) < hashLength && strings.Trim(id, "0123456789") == ""
	causeNamesIt := !isSequence && strings.HasPrefix(m.Capture.Cause, id+parkedBy)
	return causeNamesIt || wasParkedAt(m, id) || HasIDInHeader(m, id)
}

var partitionAndOffset = regexp.MustCompile(`^[0-9]+@[0-9]+$`)

// wasParkedAt is for the id of a Kafka record without its topic.
func wasParkedAt(m *broker.Stored, id string) bool {
	whole, _, _ := strings.Cut(m.Capture.Cause, parkedBy)
	return strings.HasSuffix(whole, "-"+id) && partitionAndOffset.MatchString(id)
}

// Displacement begins the error text of a healthy Kafka record that is parked to reach a later one.
type Displacement string

// A consumer may have processed the records before the first that it fails on, but not those behind it.
const (
	BeforeCulprit Displacement = "parked by hand to reach a later record, and perhaps processed already"
	BehindCulprit Displacement = "never processed: it waited behind a failing record, and was parked by hand with it"
)

// Displacements returns both kinds.
func Displacements() []Displacement { return []Displacement{BeforeCulprit, BehindCulprit} }

// At returns the whole error text. With the offset, a person can compare a list with the service's log.
func (d Displacement) At(partition int32, offset int64) string {
	return fmt.Sprintf("%s (partition %d, offset %d)", d, partition, offset)
}

// Group returns the id of the group of these records.
func (d Displacement) Group() string { return fingerprint.ID(d.At(0, 0)) }

// DisplacementOf returns "" unless m is such a record.
func DisplacementOf(m *broker.Stored) Displacement {
	for _, d := range Displacements() {
		if IsParkedByHand(m) && strings.HasPrefix(m.Capture.Error, string(d)) {
			return d
		}
	}
	return ""
}
