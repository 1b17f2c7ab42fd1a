package sidecar

// A package's test tool (app.test) calls a handler without a broker. It must not have its own copy of the rules, so it
// starts a sidecar that consumes nothing, sends it each verdict, and asks what would become of the message.

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// TestedQueue is a queue whose consumer never runs.
type TestedQueue struct {
	Consumer *holdfast.Consumer
	Queue    *ProgramQueue
}

// outcomeRequest is a verdict, with the message that it is about.
type outcomeRequest struct {
	workerResponse

	Message  workerRequest `json:"message"`
	TimedOut bool          `json:"timed_out"` // the call was cancelled at its timeout
}

type outcomeAnswer struct {
	Verdict verdict         `json:"verdict"`
	Wait    float64         `json:"wait"` // until the message runs again, in seconds
	Reason  holdfast.Reason `json:"reason,omitempty"`
	Error   string          `json:"error,omitempty"` // as in the report of a parked message, or why a done has failed
}

// AnswerTests takes the place of [Program.Start]. It answers each line with its outcome, until the input ends.
func (p *Program) AnswerTests(queues map[string]TestedQueue) error {
	timeouts := map[string]float64{}
	for name, q := range queues {
		timeouts[name] = q.Queue.cfg.Timeout.Seconds()
	}
	out := json.NewEncoder(p.output)
	err := out.Encode(map[string]any{"started": true, "timeouts": timeouts})
	for err == nil && p.input.Scan() {
		var req outcomeRequest
		if err := decodeLine(p.input.Bytes(), &req); err != nil {
			return fmt.Errorf("the message of the test or its verdict is wrong: %w", err)
		}
		q, isKnown := queues[req.Message.Queue]
		if !isKnown {
			return fmt.Errorf("the settings have no queue %q", req.Message.Queue)
		}
		err = out.Encode(q.outcome(&req))
	}
	if err != nil {
		return err
	}
	return p.inputError()
}

func (q TestedQueue) outcome(req *outcomeRequest) outcomeAnswer {
	c := &call{ctx: context.Background(), message: req.message(), result: make(chan callResult, 1)}
	req.Inbox.Open = false // that may be the test's own transaction
	inv := new(invocation)
	if req.TimedOut {
		inv.cancelled = errTimeout
	}
	pendingCall{c, inv}.giveResult(&req.workerResponse)
	result := <-c.result
	said, err := retry, retry.outcome(result.err, noWait)
	if result.response != nil {
		said = result.response.verdict()
		_, err = c.outcome(result.response, q.Queue.cfg.Reply, nil) // without a publisher, nothing is sent
	}
	event := q.Consumer.Outcome(c.message, err)
	answer := outcomeAnswer{Verdict: verdictCarriedOut(said, event), Wait: event.Wait.Seconds(), Reason: event.Reason}
	if event.Kind == holdfast.EventParked || said == done {
		answer.Error = textWithoutCredentials(event.Err)
	}
	return answer
}

// message returns the parts of the message that decide its outcome.
func (req *outcomeRequest) message() *holdfast.Message {
	given := req.Message
	m := &holdfast.Message{
		ID: given.MessageID, Type: given.Type, ReplyTo: given.ReplyTo, Attempt: given.Attempt, Lap: given.Lap, Headers: map[string]any{},
		Origin: broker.Origin{Queue: given.Queue, Exchange: given.Exchange, Key: given.Key},
	}
	for name, value := range given.Headers {
		m.Headers[name] = value
	}
	return m
}

// verdictCarriedOut names what the consumer has made of the handler's verdict.
func verdictCarriedOut(said verdict, event holdfast.Event) verdict {
	switch {
	case event.Kind == holdfast.EventDone:
		return done
	case event.Kind == holdfast.EventDiscarded:
		return discard
	case event.Kind == holdfast.EventParked && event.Reason == holdfast.ReasonMalformed:
		return malformed
	case event.Kind == holdfast.EventParked:
		return park
	case said == busy, said == outage: // whichever queue the message waits in
		return said
	case event.Kind == holdfast.EventHeld:
		return hold
	}
	return retry
}
