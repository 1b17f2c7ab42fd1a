package triage

// End is the outcome of a replayed message, as far as [Following] has found it out. There are no values but these
// constants.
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

	// EndTaken: the message has probably succeeded. Its consumer cannot report outcomes, but has taken the copy. No
	// failure has shown up since, for about as long as the original took to fail.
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

	// Queue is the work queue whose consumer should get the copy. Found is the queue in which a scan has found the copy
	// after it failed again. It is empty if no scan has.
	Queue string `json:"queue"`
	Found string `json:"found_in,omitempty"`

	// Error says why the message failed after the replay, and Before why it had failed
	// earlier. Error is empty if the consumer has recorded no new one.
	Error  string `json:"error,omitempty"`
	Before string `json:"error_before,omitempty"`

	// If nobody will report on the copy, these are the queues in which it would turn up after another failure.
	failsInto string // a dead-letter queue, or Holdfast's parked queue
	hold      string // Holdfast's hold queue, where a failed message waits for a later attempt; may be empty
}

func (f *Fate) isFinal() bool { return f.End != EndWaiting && f.End != EndUnknown }
