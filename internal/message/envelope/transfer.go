package envelope

// Transfer is a stored message on its way from a console to the command.
type Transfer struct {
	Number   int64    `json:"number,omitempty"`
	Broker   string   `json:"broker,omitempty"` // if that chooses its schema registry
	Envelope []byte   `json:"envelope,omitempty"`
	Body     []byte   `json:"body,omitempty"`
	Hidden   []string `json:"hidden,omitempty"` // the values that are masked

	// End is on a last line without a message. A proxy may end a broken stream as if it were whole.
	End bool `json:"end,omitempty"`
}
