package handlercall

// A call can fail after it has committed its record in the inbox. Its retry then finds a duplicate, and skips the rest
// of the work. The consumer notices that (engine/half_done.go) from the facts in this file, which package inbox, the
// producer and the sidecar report.

// InboxUse is a set of facts about one call of a handler with one message.
type InboxUse uint32

// The facts.
const (
	Recorded   InboxUse = 1 << iota // it has made a new record, which is committed or may be
	RolledBack                      // it has made a new record, which is known to be gone
	Duplicate                       // it has found a record
	Published                       // it has published a message

	// RecordedEarlier is Recorded for a run that has failed, and was repeated within the call: see [Memo.BeginRun].
	RecordedEarlier

	// RunAgain comes from the consumer. A person has asked for the work to be repeated, so the inbox calls the message
	// new although it has a record.
	RunAgain
)

// Has reports whether u has any of these facts.
func (u InboxUse) Has(facts InboxUse) bool { return u&facts != 0 }

// AddInboxUse adds facts about the call.
func (m *Memo) AddInboxUse(facts InboxUse) {
	if m != nil {
		m.inbox.Or(uint32(facts))
	}
}

// InboxUse returns the facts about the call.
func (m *Memo) InboxUse() InboxUse {
	if m == nil {
		return 0
	}
	return InboxUse(m.inbox.Load())
}

// BeginRun is for a handler that may run the user's code several times in one call, as after a failed batch. Call it
// before each run. It forgets the facts of the last run, apart from a record that this may have left.
func (m *Memo) BeginRun() {
	switch use := m.InboxUse(); {
	case use.Has(Recorded): // which also uses up RunAgain
		m.inbox.Store(uint32(RecordedEarlier))
	case use != 0:
		m.inbox.Store(uint32(use & (RecordedEarlier | RunAgain)))
	}
}
