package handlercall

// A call and its record in the inbox can end differently. The call can succeed although its record was rolled back, which
// [InboxUse.Uncommitted] notices. Or it can fail after the commit, so that its retry finds a duplicate and skips the rest of
// the work, which engine/half_done.go notices. Both go by the facts in this file, which package inbox, the producer and the
// sidecar report.

import "errors"

// InboxUse is a set of facts about one call of a handler with one message.
type InboxUse uint32

// The facts.
const (
	Recorded      InboxUse = 1 << iota // it has made a new record, which is committed or may be
	RolledBack                         // it has made a new record, which is known to be gone
	LeftOpen                           // it has made a new record, whose transaction is still open
	Duplicate                          // it has found a record
	SetAside                           // it has stored the message for later, and so keeps no record
	DoneAtCommit                       // it has made or found a record, and the work after that may be skipped
	Published                          // it has published a message
	PublishFailed                      // it has failed to publish one

	// RecordedEarlier is Recorded for a run that has failed, and was repeated within the call: see [Memo.BeginRun].
	RecordedEarlier

	// RunAgain comes from the consumer. A person has asked for the work to be repeated, so the inbox calls the message
	// new although it has a record.
	RunAgain
)

var (
	errRolledBack = errors.New("the handler has returned, but its record in the inbox was rolled back, and its work with it: " +
		"commit the transaction, or let the error leave the handler. To drop a message on purpose, use the verdict Discard")
	errLeftOpen = errors.New("the handler has returned without committing its record in the inbox, or its work: commit the transaction")
)

// Uncommitted returns the failure of a call that has reported a success, although none of its records is committed.
// Otherwise it returns nil.
func (u InboxUse) Uncommitted() error {
	switch {
	case u.Has(Recorded | Duplicate | SetAside | DoneAtCommit):
		return nil
	case u.Has(LeftOpen):
		return errLeftOpen
	case u.Has(RolledBack):
		return errRolledBack
	}
	return nil
}

// MayBeCommitted reports whether the call has made a record that a retry may find.
func (u InboxUse) MayBeCommitted() bool { return u.Has(Recorded | LeftOpen) }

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

// NameRecord notes which record the call has made or found, in any form that is the same for a true duplicate. The first
// name counts.
func (m *Memo) NameRecord(name string) {
	if m != nil && name != "" {
		m.record.CompareAndSwap(nil, &name)
	}
}

// RecordName returns the name from NameRecord, or "".
func (m *Memo) RecordName() string {
	if m == nil {
		return ""
	}
	if name := m.record.Load(); name != nil {
		return *name
	}
	return ""
}

// BeginRun is for a handler that may run the user's code several times in one call, as after a failed batch. Call it
// before each run. It forgets the facts of the last run, apart from a record that this may have left.
func (m *Memo) BeginRun() {
	switch use := m.InboxUse(); {
	case use.MayBeCommitted(): // which also uses up RunAgain
		m.inbox.Store(uint32(RecordedEarlier | use&PublishFailed))
	case use.Has(RecordedEarlier):
		m.inbox.Store(uint32(use & (RecordedEarlier | PublishFailed)))
	case use != 0:
		m.inbox.Store(uint32(use & RunAgain))
	}
}
