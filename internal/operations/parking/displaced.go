package parking

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// maxNamedRanges is how many ranges of offsets a warning names.
const maxNamedRanges = 10

// Displaced are healthy Kafka records that are parked together with a failing one. A consumer group skips a record by
// committing an offset behind it, and that also skips the uncommitted records before it.
type Displaced struct {
	Group string `json:"group"` // the id of their error group, and not a consumer group
	Count int    `json:"count"`

	// Ranges name them, as in "orders-0@10 to 13".
	Ranges []string `json:"ranges"`

	// PerhapsProcessed is true for records before the first failing one of their partition, which the service may have
	// processed without committing. It is false for those behind a failing record.
	PerhapsProcessed bool `json:"perhaps_processed"`
}

// Describe returns a noun phrase.
func (d Displaced) Describe() string {
	if d.PerhapsProcessed {
		return textfmt.Count(d.Count, "earlier record") + " that the service may have processed"
	}
	return textfmt.Count(d.Count, "healthy record") + " that the service has not reached"
}

func (d Displaced) warning() string {
	ranges := strings.Join(d.Ranges[:min(len(d.Ranges), maxNamedRanges)], ", ")
	if len(d.Ranges) > maxNamedRanges {
		ranges += ", and more"
	}
	text := fmt.Sprintf("a commit also passes %s: %s. They are parked too, and lose their place: a replay runs them out of order, after newer records of their keys", d.Describe(), ranges)
	if !d.PerhapsProcessed {
		text += ". To keep their place, park only the first failing record of each partition, and let the service run up to the next"
	}
	return text
}

// displacedAmong sums up the displaced records by their kind. It relies on the order in which a search returns
// messages: each run of displaced records is followed by the selected record that has displaced them.
func displacedAmong(messages []queues.Suspect) (all []Displaced) {
	for _, kind := range queues.Displacements() {
		d := Displaced{Group: kind.Group(), PerhapsProcessed: kind == queues.BeforeCulprit}
		runStart := 0
		for i, m := range messages {
			if m.Displaced == kind {
				d.Count++
				continue
			}
			if runStart < i {
				d.Ranges = append(d.Ranges, rangeOf(messages[runStart].ID, messages[i-1].ID))
			}
			runStart = i + 1
		}
		if d.Count > 0 {
			all = append(all, d)
		}
	}
	return all
}

// rangeOf joins two ids of the form TOPIC-PARTITION@OFFSET, as in "orders-0@10 to 13".
func rangeOf(first, last string) string {
	if first == last {
		return first
	}
	return first + " to " + last[strings.LastIndex(last, "@")+1:]
}
