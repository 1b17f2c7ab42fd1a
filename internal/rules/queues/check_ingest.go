package queues

// CheckTaking keeps Holdfast from taking live work out of a queue, as if it had failed. It returns a [*LiveWorkError]
// unless a message of from counts as failed. recorded says that the message has a record of a failure.
func CheckTaking(from FailureQueue, recorded bool) error {
	move := Move{Kind: Ingest, Message: Message{Unrecorded: !recorded}}
	if risk, refused := Refusal(Check(move, from, Target{})); refused {
		return &LiveWorkError{risk}
	}
	return nil
}

// LiveWorkError says that a queue, or one of its messages, was left alone because of a [LiveWork] risk.
type LiveWorkError struct{ Risk Risk }

// Error implements error.
func (e *LiveWorkError) Error() string {
	return e.Risk.Queue + ", which seems to have live work: " + e.Risk.Detail
}
