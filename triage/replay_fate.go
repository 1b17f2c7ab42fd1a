package triage

// End is the outcome of a replayed message. The set is closed.
type End string

// The outcomes.
const (
	// EndProcessed: the handler succeeded. EndDiscarded: the handler dropped the
	// message on purpose.
	EndProcessed End = "processed"
	EndDiscarded End = "discarded"

	// EndSame and EndOther: the message failed again and is kept for a person. EndSame
	// means that the reason is the same as before.
	EndSame  End = "failed_again"
	EndOther End = "failed_otherwise"

	// EndTaken: a consumer that does not report has taken the message, and it has not failed again in the time that its
	// first failure took.
	EndTaken End = "taken"

	// EndWaiting: the message failed again and will be retried.
	EndWaiting End = "waiting"

	// EndUnknown: nothing was reported. The message is still waiting, or a consumer is working on it, or its
	// consumer does not report: only Holdfast's consumers do.
	EndUnknown End = "no_news"
)

// Fate describes the outcome of one replayed message.
type Fate struct {
	Type      string `json:"type"` // always "fate"
	ID        string `json:"id,omitempty"`
	MessageID string `json:"message_id,omitempty"`
	Position  int    `json:"position"` // before the replay, counted from 1
	End       End    `json:"end"`

	// Queue is the queue of the message. Found is where it is since it failed again, if
	// it had to be searched for.
	Queue string `json:"queue"`
	Found string `json:"found_in,omitempty"`

	// Error says why the message failed after the replay, and Before why it had failed
	// earlier. Error is empty if the consumer has recorded no new one.
	Error  string `json:"error,omitempty"`
	Before string `json:"error_before,omitempty"`

	returnsTo string // the queue in which it would turn up after a failure, if only that can tell
	hold      string // where it may turn up instead
}

func (f *Fate) isFinal() bool { return f.End != EndWaiting && f.End != EndUnknown }
