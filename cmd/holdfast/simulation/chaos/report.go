package chaos

import "fmt"

// Report is the result of a run.
type Report struct {
	// OK is true if the run has ended as planned, and nothing is lost or unexplained.
	OK      bool    `json:"ok"`
	Seed    uint64  `json:"seed"`
	Broker  string  `json:"broker"`
	Name    string  `json:"name"` // of the run; the prefix of its queues
	Elapsed float64 `json:"elapsed_seconds"`

	Faults  map[string]Tally  `json:"faults"`
	Skipped map[string]string `json:"skipped"` // the reason, by the fault's name

	// Messages is nil if the run ended before they could be counted.
	Messages *Account `json:"messages"`
	Plans    int      `json:"plans"` // how many replay jobs were started; see [Config.Serve]

	BlockedKeys int `json:"blocked_keys,omitempty"` // how many had pages; see [Config.BlockedKeys]

	// Problems are all reasons why OK is false, as sentences.
	Problems []string `json:"problems"`
}

// markUntriedSkipped lists as skipped the faults that the run did not get to. Otherwise a short run would seem to have
// tried all that it could.
func (r *Report) markUntriedSkipped() {
	for _, name := range Names() {
		if r.Faults[name].Count == 0 && r.Skipped[name] == "" {
			r.Skipped[name] = "the run ended before its turn"
		}
	}
}

// Tally sums up one kind of fault. Count is how often it was caused. Recovery is the longest time from its end until
// every consumer worked on new messages.
type Tally struct {
	Count    int     `json:"count"`
	Recovery float64 `json:"longest_recovery_seconds"`
}

// Account counts all messages by outcome: Sent = Done + Parked + Unconfirmed + Lost + WrongFate.
type Account struct {
	Sent        int `json:"sent"`
	Done        int `json:"done"`        // a handler succeeded
	Parked      int `json:"parked"`      // they failed on purpose, and were moved to the queue for failed messages
	Unconfirmed int `json:"unconfirmed"` // the broker did not confirm them, and they never arrived

	// Repeated counts the messages that succeeded more than once. Forgotten counts those that ran twice without the
	// flag Redelivered, because a JetStream server was killed just after the first call: see docs/brokers/jetstream.md.
	Repeated  int `json:"repeated"`
	Forgotten int `json:"forgotten"`

	// ParkedTwice counts the messages with several parked copies. That does not fail the run, because a lost confirm
	// causes it.
	ParkedTwice int `json:"parked_twice"`

	Lost      Finding `json:"lost"`       // neither done nor parked
	WrongFate Finding `json:"wrong_fate"` // parked needlessly, too early or for the wrong reason, or done although they must fail
	Unmarked  Finding `json:"unmarked"`   // ran twice, and neither call had the flag Redelivered
	Overtaken Finding `json:"overtaken"`  // succeeded after a later one of their key; only on Kafka do messages have keys
}

// Finding counts the messages that broke one rule, and describes the first few.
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
		{a.Overtaken, "messages that a later one of their key has overtaken"},
	} {
		if f.Count > 0 {
			all = append(all, fmt.Sprintf("%s: %d", f.text, f.Count))
		}
	}
	return all
}
