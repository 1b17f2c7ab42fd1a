package dlqformat

// Payload is the original message of a dead letter, which a replay sends. It differs from the dead letter if that has
// its failure in the body, as in a wrapper: a JSON report with the message inside.
type Payload struct {
	Body []byte

	// Headers are the message's headers that a wrapper has saved in its body. The replayed copy gets them back.
	Headers map[string]any

	// Dropped describes, for people, what the message had and a copy would lack.
	Dropped []string

	// Left names the fields of a wrapper that look like properties of the message, and are not sent.
	Left []string

	refusal           string // why the message cannot be restored, or ""
	encodingIsUnclear bool   // the user can lift the refusal by naming the encoding in [Custom].Payload
	reencoded         bool   // see [IsReencoded]
}

// PayloadOf returns the message that failed, without the counters and errors in its body. It uses the same format as
// [Read], so that what is shown and what is sent agree. If the message cannot be restored ([Refusal]), nothing is
// unwrapped. Neither is a report of EasyNetQ or Sneakers, which [Unwrap] opens. It never writes to l.
func PayloadOf(l DeadLetter) Payload {
	p := Payload{Body: l.Body}
	if lib, _ := libraryOf(l); lib.payload != nil {
		p = lib.payload(l)
	}
	if p.refusal != "" {
		p.Body = l.Body
	}
	p.Body = RenewBody(p.Body)
	return p
}
