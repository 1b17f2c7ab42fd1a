package envelope

// Transfer is a stored message as a console's API sends it to the holdfast command. A stream has one on each line.
type Transfer struct {
	Number   int64    `json:"number,omitempty"`   // the message's number in the failure store
	Broker   string   `json:"broker,omitempty"`   // the broker's name, if it selects the schema registry
	Envelope []byte   `json:"envelope,omitempty"` // see [Append]
	Body     []byte   `json:"body,omitempty"`
	Hidden   []string `json:"hidden,omitempty"` // names the headers and fields that are masked

	// End is set on a last line, which has no message. It proves that the stream is complete, since a proxy may end a
	// broken stream as if it were whole.
	End bool `json:"end,omitempty"`
}
