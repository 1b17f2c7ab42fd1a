package sidecar

import (
	"bufio"
	"cmp"
	"errors"
)

// programInput is a line from a [Program]: a verdict, or one of the lines that no worker sends. The fields that are set
// show which kind it is. docs/reference/formats.md lists the kinds.
type programInput struct {
	workerResponse
	maskRequest

	Stop      bool   `json:"stop"`      // asks for a graceful stop
	Cancelled string `json:"cancelled"` // confirms the cancellation with this id
	Health    string `json:"health"`    // asks for the sidecar's health; the answer repeats this id
	Checked   string `json:"checked"`   // answers the health check with this id; it has failed if Error is set

	// Inboxes comes with Cancelled, and has an entry for each message of the call, with the commits that were seen so far.
	Inboxes []inboxReport `json:"inboxes"`

	// Send asks to publish Message now. The answer repeats this id.
	Send    string            `json:"send"`
	Message workerPublication `json:"message"`
	Declare bool              `json:"declare"` // create the destination if it is missing
	Timeout float64           `json:"timeout"` // in seconds

	// If When is set, Message is a reply to the request whose id is in Call.
	Call string    `json:"call"`
	When replyTime `json:"when"`
	Name string    `json:"name"` // of the request, for the log
}

func parseProgramInput(line []byte) *programInput {
	if id, ok := cutPlainDone(line); ok { // a fast path for the commonest line
		return &programInput{workerResponse: workerResponse{ID: string(id), Verdict: string(done)}}
	}
	in := new(programInput)
	in.parseErr = decodeLine(line, in)
	return in
}

// read dispatches each line from the program, until the input ends.
func (p *Program) read() {
	for p.input.Scan() {
		switch in := parseProgramInput(p.input.Bytes()); {
		case in.Stop:
			p.cfg.Stop()
		case in.Cancelled != "":
			p.confirmCancel(in)
		case in.Verdict != "":
			p.deliver(&in.workerResponse)
		case in.Send != "" && in.When != "":
			p.sender.beginReply(in, p.reply)
		case in.Send != "":
			p.sender.begin(in)
		case in.Health != "":
			p.send(healthLine{in.Health, p.cfg.Health()})
		case in.Checked != "":
			p.endCheck(in.Checked, in)
		case in.Mask != "":
			p.sendMaskedText(&in.maskRequest)
		}
	}
	p.End(cmp.Or(p.inputError(), ErrProgramEnded))
}

func (p *Program) inputError() error {
	if errors.Is(p.input.Err(), bufio.ErrTooLong) {
		return ErrLineTooLong
	}
	return p.input.Err()
}
