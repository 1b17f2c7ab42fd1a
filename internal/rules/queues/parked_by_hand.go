package queues

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// A consumer of another library can fail on one message for ever. With holdfast park, a person moves that message to
// Holdfast's parked queue. This file defines how the failure headers (m.Capture) of such a message show that, and how
// to find the message again by the id that the person has used.

// ParkedByHandType is the error type of a message that a person has parked. It is not a new [broker.Reason], because
// released versions that read the headers know no further reason.
const ParkedByHandType = "ParkedByHand"

// IsParkedByHand reports whether m was parked by a person. Its failure headers are then Holdfast's, although its
// consumer is another library's.
func IsParkedByHand(m *broker.Stored) bool {
	return m.Capture != nil && m.Capture.Reason == broker.ReasonVerdict && m.Capture.Type == ParkedByHandType
}

// parkedBySeparator follows the id in the text that [CauseOfParking] writes.
const parkedBySeparator = " was parked by "

// CauseOfParking returns the cause for the failure headers: "ID was parked by BY: WHY". It has the id that the message
// had in its work queue, so that [WasParkedAs] finds the parked copy by the same id.
func CauseOfParking(id, by, why string) string {
	return strings.TrimSuffix(id+parkedBySeparator+by+": "+why, ": ")
}

var idHeaderPattern = regexp.MustCompile(`(?i)^(x[-_])?(task|job|message|event|ce)[-_]?id$`)

// HasIDInHeader reports whether m has the id in a header, where taskiq and other producers put it.
func HasIDInHeader(m *broker.Stored, id string) bool {
	for name, value := range m.Message.Headers {
		if idHeaderPattern.MatchString(name) && fmt.Sprint(value) == id {
			return true
		}
	}
	return false
}

// WasParkedAs reports whether m was parked by hand, and had this id when holdfast park took it. A JetStream sequence
// number does not count as such an id, because the same number may be another message's own id.
func WasParkedAs(m *broker.Stored, id string) bool {
	if !IsParkedByHand(m) || !strings.Contains(m.Capture.Cause, parkedBySeparator) {
		return false
	}
	const hashLength = 12 // on RabbitMQ, holdfast park uses a hash as the id, which may have only decimal digits
	isSequence := len(id) < hashLength && strings.Trim(id, "0123456789") == ""
	causeNamesIt := !isSequence && strings.HasPrefix(m.Capture.Cause, id+parkedBySeparator)
	return causeNamesIt || wasParkedAtOffset(m, id) || HasIDInHeader(m, id)
}

var partitionAndOffset = regexp.MustCompile(`^[0-9]+@[0-9]+$`)

// wasParkedAtOffset reports whether id is the PARTITION@OFFSET of a Kafka record whose cause has
// TOPIC-PARTITION@OFFSET.
func wasParkedAtOffset(m *broker.Stored, id string) bool {
	fullID, _, _ := strings.Cut(m.Capture.Cause, parkedBySeparator)
	return strings.HasSuffix(fullID, "-"+id) && partitionAndOffset.MatchString(id)
}

// Displacement says why a healthy Kafka record was parked. A commit passes all earlier records of its partition, so
// parking one failing record (a culprit) also parks those before it. The value is the start of their error text.
type Displacement string

// A consumer may have processed the records before the first culprit. It has not reached those between two culprits.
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

// Group returns the id of the error group in which lists show these records. Groups ignore numbers, so any partition
// and offset give the same id.
func (d Displacement) Group() string { return fingerprint.ID(d.At(0, 0)) }

// DisplacementOf returns why m was parked although it is healthy, or "" for any other message.
func DisplacementOf(m *broker.Stored) Displacement {
	for _, d := range Displacements() {
		if IsParkedByHand(m) && strings.HasPrefix(m.Capture.Error, string(d)) {
			return d
		}
	}
	return ""
}
