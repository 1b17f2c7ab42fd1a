package chaos

import "fmt"

// Report is the result of a run.
type Report struct {
	// OK is true if the run has ended as planned, and nothing is lost or unexplained.
	OK      bool    `json:"ok"`
	Seed    uint64  `json:"seed"`
	Broker  string  `json:"broker"`
	Name    string  `json:"name"`
	Elapsed float64 `json:"elapsed_seconds"`

	Faults  map[string]Tally  `json:"faults"`
	Skipped map[string]string `json:"skipped"` // why, by fault

	// Messages is nil if the run ended before they could be counted.
	Messages *Account `json:"messages"`
	Plans    int      `json:"plans"`

	// Problems are all reasons why OK is false, as sentences.
	Problems []string `json:"problems"`
}

// markUntriedSkipped names the faults that had no turn. Otherwise a short run would seem to have tried all that it could.
func (r *Report) markUntriedSkipped() {
	for _, name := range Names() {
		if r.Faults[name].Count == 0 && r.Skipped[name] == "" {
			r.Skipped[name] = "the run ended before its turn"
		}
	}
}

// Tally is how often a fault was caused. Recovery is the longest time from its end until every
// consumer worked on new messages.
type Tally struct {
	Count    int     `json:"count"`
	Recovery float64 `json:"longest_recovery_seconds"`
}

// Account counts all messages by outcome: Sent = Done + Parked + Unconfirmed + Lost + WrongFate.
type Account struct {
	Sent        int `json:"sent"`
	Done        int `json:"done"`
	Parked      int `json:"parked"`
	Unconfirmed int `json:"unconfirmed"` // the broker did not confirm them, and they never arrived

	// Repeated were done more than once. Forgotten ran twice without a mark, because a JetStream
	// server was killed just after the first time: see docs/brokers/jetstream.md.
	Repeated  int `json:"repeated"`
	Forgotten int `json:"forgotten"`

	// ParkedTwice had several parked copies. A lost confirm is enough for that.
	ParkedTwice int `json:"parked_twice"`

	Lost      Finding `json:"lost"`       // neither done nor parked
	WrongFate Finding `json:"wrong_fate"` // parked although innocent, too early, or for the wrong reason
	Unmarked  Finding `json:"unmarked"`   // ran twice, and neither call was marked as a redelivery
}

// Finding counts messages, and names the first of them.
type Finding struct {
	Count    int      `json:"count"`
	Examples []string `json:"examples,omitempty"`
}

const maxExamples = 20

func (f *Finding) add(id int, e *ledgerEntry) {
	f.Count++
	if f.Count <= maxExamples {
		f.Examples = append(f.Examples, fmt.Sprintf("message %d (%s): %v", id, e.kind, e))
	}
}

func (a *Account) problems() (all []string) {
	for _, f := range []struct {
		Finding
		text string
	}{
		{a.Lost, "messages that are neither done nor parked"},
		{a.WrongFate, "messages with a fate that they do not deserve"},
		{a.Unmarked, "messages that ran twice without a mark"},
	} {
		if f.Count > 0 {
			all = append(all, fmt.Sprintf("%s: %d", f.text, f.Count))
		}
	}
	return all
}
