package sidecar

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
)

// A queue of NestJS mixes events with requests, whose callers wait for a reply. An event that fails is retried. A
// request must not be: its caller gets an error reply and acts on it, so a later run would have an effect that nobody
// expects.
//
// Only the program knows which messages are requests. Before it begins one, it gives the sidecar the reply for a
// failure, and later the reply for a success (keepReply). When the call ends, even by a timeout, answerCaller sends the
// one that applies, and discards a request that has failed (but see replyIfRejected).

// replyTime says when the sidecar sends a reply that the program has given to it.
type replyTime string

const (
	replyNever     replyTime = "never"   // the program only asks whether replies are possible
	replyNow       replyTime = "now"     // a part of a stream
	replyIfDone    replyTime = "done"    // after the verdict done
	replyIfFailure replyTime = "failure" // after any other end; it must come first, and marks the message as a request

	// replyIfRejected replaces the reply for a failure. If the request then fails, it is not discarded but parked,
	// that is, kept for a person to look at.
	replyIfRejected replyTime = "rejection"
)

var errCallEnded = errors.New("the call has ended")

// RequestError is the error with which a failed request is discarded, because its caller gets an error reply.
type RequestError struct {
	Name string // the program's name for the request, such as its pattern in NestJS
	Text string // the handler's error, without credentials
}

func (*RequestError) Error() string { return "a request has failed, and its caller gets the error" }

// lastReplies has the replies that are kept for the end of a request. The caller gets one of them. Program.mu guards
// it.
type lastReplies struct {
	ifDone, ifFailure *workerPublication
	taken             bool          // the call has ended, so further replies are refused
	isRejected        bool          // ifFailure came as replyIfRejected
	name              string        // for RequestError
	begun             *begunRequest // set with the first ifFailure
	isRepeat          bool          // the program was told not to run the request, because it may have begun before
}

// reply sends a reply from the program now, or keeps it for the end of its call. The program gets the error.
func (p *Program) reply(line *programInput) error {
	if line.parseErr != nil {
		return fmt.Errorf("the reply cannot be read: %w", line.parseErr)
	}
	if err := p.cfg.Replier.Check(); err != nil {
		return err
	}
	if line.When == replyNever {
		return nil
	}
	// A reply has only one address, and these are RabbitMQ's headers for further recipients.
	maps.DeleteFunc(line.Message.Headers, func(name, _ string) bool { return name == "CC" || name == "BCC" })
	c, err := p.keepReply(line)
	if err != nil {
		return err
	}
	if line.When != replyNow {
		return nil // answerCaller sends it, if it applies
	}
	err = p.cfg.Replier.send(c.ctx, c.message, line.Message)
	if isCallerGone(err) { // the handler should still finish its work
		return nil
	}
	return err
}

// isCallerGone reports whether a reply's queue is missing or full.
func isCallerGone(err error) bool {
	return errors.Is(err, broker.ErrUnrouted) || errors.Is(err, broker.ErrRefused)
}

// keepReply checks a reply, and returns the call that it answers. It stores the reply in that call, unless it is to be
// sent now.
func (p *Program) keepReply(line *programInput) (*call, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, isPending := p.pending[line.Call]
	if !isPending || c.replies.taken {
		return nil, errCallEnded
	}
	if err := checkReplyAddress(c.message.ReplyTo, c.invocation.queue.cfg.ReplyTo); err != nil {
		return nil, err
	}
	switch {
	case line.When == replyIfFailure && mayHaveBegun(c.message):
		c.replies.isRepeat = true
		return nil, errMayHaveBegun
	case line.When == replyIfFailure:
		if c.replies.begun == nil {
			c.replies.begun = c.invocation.queue.begun.add(c.message)
			c.replies.name = line.Name
		}
		c.replies.ifFailure = &line.Message
	case c.replies.ifFailure == nil:
		return nil, errors.New(`the first reply must be for "failure"`)
	case line.When == replyIfDone:
		c.replies.ifDone = &line.Message
	case line.When == replyIfRejected:
		c.replies.ifFailure = &line.Message
		c.replies.isRejected = true
	case line.When != replyNow:
		return nil, errors.New(`when must be "failure", "rejection", "now", "done" or "never"`)
	}
	return c.call, nil
}

// takeReplies returns the replies that are kept for c, and makes keepReply refuse further ones.
func (p *Program) takeReplies(c *call) lastReplies {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.replies.taken = true
	return c.replies
}

// answerCaller sends the last reply of a request whose call has ended. failure is the call's error, or nil for a
// success. answerCaller returns the handler's error, which for a request is never a retry. A message without a reply
// for its failure is an event, and for that it returns failure unchanged.
func (q *ProgramQueue) answerCaller(c *call, failure error) error {
	if c.message.ReplyTo == "" {
		return failure
	}
	replies := q.program.takeReplies(c)
	switch {
	case replies.isRepeat:
		return park.outcome(errMayHaveBegun, noWait)
	case replies.ifFailure == nil:
		return failure
	}
	defer close(replies.begun.ended) // a redelivery of the request may be waiting for this (see awaitOutcome)
	if failure == nil {
		if replies.ifDone == nil {
			return nil
		}
		callerStillWaits := q.sendLastReply(c, replies.ifDone)
		if callerStillWaits {
			q.sendLastReply(c, replies.ifFailure) // an error is better than no reply
		}
		return nil
	}
	if c.publishFailed {
		q.cfg.Logger.Warn("holdfast: a request has failed, because its messages were not published", "error", textWithoutCredentials(failure))
	}
	q.sendLastReply(c, replies.ifFailure)
	if replies.isRejected {
		replies.begun.answered = false                           // a redelivery must be parked too, and not count as done
		return park.outcome(errors.New(failure.Error()), noWait) // only the text, because failure wraps another verdict
	}
	maskedText := errortext.CredentialsOf(c.message.Headers).Mask(failure.Error())
	failed := &RequestError{Name: replies.name, Text: maskedText}
	return discard.outcome(failed, noWait)
}

// sendLastReply sends a reply. It only logs an error, because a lost reply is no reason to run the request again.
// callerStillWaits is true if the reply has certainly not arrived, although the caller's queue is neither gone nor
// full.
func (q *ProgramQueue) sendLastReply(c *call, reply *workerPublication) (callerStillWaits bool) {
	err := q.program.cfg.Replier.send(context.WithoutCancel(c.ctx), c.message, *reply)
	if err == nil {
		c.replies.begun.answered = true
		return false
	}
	q.cfg.Logger.Warn("holdfast: a reply is lost", "error", textWithoutCredentials(err))
	mayHaveArrived := errors.Is(err, broker.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
	return !isCallerGone(err) && !mayHaveArrived
}
