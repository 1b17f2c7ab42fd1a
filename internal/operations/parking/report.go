package parking

import (
	"cmp"
	"encoding/hex"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// shownBytes is how much of a body a report has.
const shownBytes = 300

// Report is what a look has found, and what a move would do or has done. It is the JSON of the command and of the API.
type Report struct {
	Queue    string    `json:"queue"`
	Evidence []string  `json:"evidence,omitempty"`
	Suspects []Suspect `json:"suspects,omitempty"`
	Doubts   []string  `json:"doubts,omitempty"`

	// Heads are the records at which a Kafka group stands, if nothing suggests that it fails.
	Heads []Suspect `json:"heads,omitempty"`

	// Missing are the ids of the request that no waiting message has.
	Missing []string `json:"missing,omitempty"`

	// MustStop says that the consumers run, and must stop first.
	MustStop bool `json:"must_stop,omitempty"`

	// IDs are those of the chosen suspects. Count adds the Kafka records before them.
	IDs   []string `json:"ids,omitempty"`
	Count int      `json:"count"`
	To    string   `json:"to,omitempty"`

	// Displaced are those Kafka records.
	Displaced []Displaced `json:"displaced,omitempty"`

	Warnings []string `json:"warnings,omitempty"`
	Refusal  string   `json:"refusal,omitempty"`
	Parked   int      `json:"parked"`

	ParkedAt time.Time `json:"parked_at,omitzero"` // when the move began
}

// ReplayFlags select the culprits of this move. An earlier one may have another cause, and would block the queue again.
func (r Report) ReplayFlags() string {
	flags := "--group " + CulpritGroup()
	if r.ParkedAt.IsZero() { // an older console
		return flags
	}
	return flags + " --filter since:" + r.ParkedAt.UTC().Format(time.RFC3339)
}

// Suspect is a message that may block the consumer.
type Suspect struct {
	ID     string `json:"id"`
	Likely bool   `json:"likely"`
	Chosen bool   `json:"chosen"`
	Why    string `json:"why,omitempty"`

	Name string `json:"name,omitempty"` // its task or type
	Key  string `json:"key,omitempty"`
	Body string `json:"body,omitempty"` // the beginning, decoded
}

// Label says how sure the look is.
func (s Suspect) Label() string {
	switch {
	case s.Likely:
		return "likely"
	case s.Why == "":
		return "named"
	}
	return "possible"
}

// IsEmpty reports whether there is nothing to tell.
func (r Report) IsEmpty() bool { return len(r.Evidence)+len(r.Suspects)+len(r.Doubts) == 0 }

func (r *Report) refuse(why string) {
	r.Refusal = cmp.Or(r.Refusal, why)
	r.Count = 0
	r.MustStop = false
}

func (p Parker) report(queue string, found *queues.Suspects) Report {
	r := Report{Queue: queue, Evidence: found.Evidence, Doubts: found.Doubts, Warnings: found.Warnings, MustStop: found.Stopped != nil, Count: len(found.Chosen())}
	if !r.MustStop || r.Count > 0 { // otherwise nothing was read yet
		r.Missing = found.Missing
	}
	for _, m := range found.Heads {
		r.Heads = append(r.Heads, p.describe(m))
	}
	for _, m := range found.Messages {
		if m.Displaced != "" {
			continue
		}
		r.Suspects = append(r.Suspects, p.describe(m))
		if m.Chosen {
			r.IDs = append(r.IDs, m.ID)
		}
	}
	r.Displaced = displacedAmong(found.Messages)
	for _, d := range r.Displaced {
		r.Warnings = append(r.Warnings, d.warning())
	}
	return r
}

func (p Parker) describe(m queues.Suspect) Suspect {
	s := Suspect{ID: m.ID, Likely: m.Likely, Chosen: m.Chosen, Why: m.Why}
	if p.Show == nil {
		return s
	}
	e := triage.NewEntry(p.Show(m.Stored), triage.Detail{Body: true, Bytes: shownBytes, Text: true, NoGroup: true})
	s.Name = cmp.Or(e.Task, e.MessageType)
	s.Key = e.Key
	s.Body = cmp.Or(e.Decoded, e.BodyText, hex.EncodeToString(e.Body))
	return s
}

// describeRisk replaces the texts that are about a replay.
func describeRisk(r queues.Risk) string {
	if r.Code == queues.Secret {
		return "it matches sensitive_keys, so Holdfast keeps no copy of it: remove it with the broker's own tool"
	}
	if r.Code == queues.Expiry {
		return "the broker would remove the copy from " + r.Queue + " after " + textfmt.Age(r.TTL) + ": exempt that queue from the limit"
	}
	return r.Text()
}
