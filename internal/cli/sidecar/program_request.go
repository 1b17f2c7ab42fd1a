package sidecar

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
)

// replyTime says when a program's reply is sent.
type replyTime string

const (
	replyNever     replyTime = "never" // the program only asks whether it can reply
	replyNow       replyTime = "now"
	replyIfDone    replyTime = "done"
	replyIfFailure replyTime = "failure" // it makes the message a request

	// replyIfRejected replaces the reply for a failure, which then parks the request.
	replyIfRejected replyTime = "rejection"
)

var errCallEnded = errors.New("the call has ended")

// RequestError discards a request whose caller gets the error.
type RequestError struct {
	Name string // from the program
	Text string // of the handler's error, without credentials
}

func (*RequestError) Error() string { return "a request has failed, and its caller gets the error" }

// lastReplies are those of a request, of which its caller gets one. The program's lock guards them.
type lastReplies struct {
	ifDone, ifFailure *workerPublication
	taken             bool
	isRejected        bool
	name              string
	begun             *begunRequest // set with the first ifFailure
	isRepeat          bool          // it was refused, because it may have begun before
}

// reply sends a reply, or keeps it for the end of its call.
func (p *Program) reply(line *programInput) error {
	if line.parseErr != nil {
		return fmt.Errorf("the reply cannot be read: %w", line.parseErr)
	}
	if err := p.cfg.Replier.Check(); err != nil || line.When == replyNever {
		return err
	}
	maps.DeleteFunc(line.Message.Headers, func(name, _ string) bool { return name == "CC" || name == "BCC" }) // it has one address
	c, err := p.keepReply(line)
	if err != nil || line.When != replyNow {
		return err
	}
	err = p.cfg.Replier.send(c.ctx, c.message, line.Message)
	if isCallerGone(err) { // the work goes on
		return nil
	}
	return err
}

// isCallerGone reports whether a reply's queue is missing or full.
func isCallerGone(err error) bool {
	return errors.Is(err, broker.ErrUnrouted) || errors.Is(err, broker.ErrRefused)
}

func (p *Program) keepReply(line *programInput) (*call, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, runs := p.pending[line.Call]
	if !runs || c.replies.taken {
		return nil, errCallEnded
	}
	if err := checkAddress(c.message.ReplyTo, c.line.queue.cfg.ReplyTo); err != nil {
		return nil, err
	}
	switch {
	case line.When == replyIfFailure && mayHaveBegun(c.message):
		c.replies.isRepeat = true
		return nil, errMayHaveBegun
	case line.When == replyIfFailure:
		if c.replies.begun == nil {
			c.replies.begun = c.line.queue.begun.add(c.message)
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

func (p *Program) takeReplies(c *call) lastReplies {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.replies.taken = true
	return c.replies
}

// answerCaller gives a request its last reply, and returns the handler's error. A caller that learns of a failure acts
// on it, so its request must never run again.
func (q *ProgramQueue) answerCaller(c *call, failure error) error {
	if c.message.ReplyTo == "" {
		return failure
	}
	replies := q.program.takeReplies(c)
	switch {
	case replies.isRepeat:
		return park.outcome(errMayHaveBegun, 0)
	case replies.ifFailure == nil:
		return failure
	}
	defer close(replies.begun.ended)
	if failure == nil {
		if replies.ifDone != nil && !q.sendLastReply(c, replies.ifDone) {
			q.sendLastReply(c, replies.ifFailure)
		}
		return nil
	}
	if c.publishFailed {
		q.cfg.Logger.Warn("holdfast: a request has failed, because its messages were not published", "error", textOf(failure))
	}
	q.sendLastReply(c, replies.ifFailure)
	if replies.isRejected {
		replies.begun.answered = false                      // its redelivery must be parked too
		return park.outcome(errors.New(failure.Error()), 0) // without the verdict within
	}
	failed := &RequestError{Name: replies.name, Text: errortext.CredentialsOf(c.message.Headers).Mask(failure.Error())}
	return discard.outcome(failed, 0)
}

// sendLastReply returns false if the caller still waits for certain. The work has been done, so nothing runs again for a reply.
func (q *ProgramQueue) sendLastReply(c *call, reply *workerPublication) bool {
	err := q.program.cfg.Replier.send(context.WithoutCancel(c.ctx), c.message, *reply)
	if err == nil {
		c.replies.begun.answered = true
		return true
	}
	q.cfg.Logger.Warn("holdfast: a reply is lost", "error", textOf(err))
	return isCallerGone(err) || errors.Is(err, broker.ErrUnknown) || errors.Is(err, context.DeadlineExceeded)
}
