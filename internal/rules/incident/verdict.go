package incident

import "time"

// Verdict is what package queuestate has concluded about one queue, in the terms that the [List] needs.
type Verdict struct {
	Source
	Held int64 // the number of its held or postponed messages; may be [Unknown]

	Incident  Incident // has no Kind if the queue is well, or its state is unknown
	Undecided bool     // the queue's state is unknown
	Due       bool     // the incident has lasted long enough to be announced
	Reminder  string   // a suffix for [Entry.Event], so a new value announces the incident again
	Lingers   bool     // the cause has gone, and the incident is only due because the queue has not caught up
	Restraint Restraint

	// These say how the broker has responded to the questions about this queue.
	Answered     bool
	Unreachable  bool
	Refused      bool // as for lack of permission
	EverAnswered bool // if not, the login may never have had the right to ask

	Began     time.Time // when the queue's problem began
	Dismissal string    // if it is set, an alarm ends at once, with this text
	Unwatched bool      // a person or serve's configuration has excluded the queue
	Busy      bool      // its consumers have had messages lately
	MayLose   bool      // its broker deletes messages or may do so, or the queue has vanished
	LostAt    time.Time // when its broker was last seen to have deleted unread messages

	StandsStill bool   // messages wait too long, and none has left lately
	MayBeNormal bool   // the alarm is only about a wait, which a person could accept as normal
	Learnt      string // a sentence for the end of an alarm from which serve has learnt to allow longer waits

	Leftovers Leftovers // its old messages, for the report at the first start

	DeadLetters DeadLetterNews
	Wave, Hold  Failures // its new dead letters, and its held messages
}

// Restraint is what slows or stops a queue's consumers on purpose: a pause, the brake or a rate limit. It is zero if
// nothing does.
type Restraint struct {
	Cause  string // a clause about the queue, such as "it is limited to 3 a second"
	Advice string

	// IsGuess says that only signs suggest it, so the service may still be down.
	IsGuess bool
}

// DeadLetterNews describes the latest dead letters of a queue.
type DeadLetterNews struct {
	LastAt time.Time // when serve last saw a new one
	Places []string  // the dead-letter queues that have got them; "" is the failure store
	Rate   int64     // how many come in five minutes, at the peak
	Ending string    // the text for the end of an incident during which they came

	MayBeLive bool // only the names of Places suggest that the messages have failed
}
