package engine

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
)

// callContext is the context of one call of the handler. The slot's context, which ends it, serves many calls. So this
// adds what belongs to one: its deadline, and the mark of a handler that calls holdfast.Fail although it has no batch.
type callContext struct {
	context.Context
	deadline time.Time
	marks    batching.Marks
	message  [1]*broker.Message // the batch of marks
}

// jobWithCall lets a job and the context of its first call share one allocation.
type jobWithCall struct {
	job
	first callContext
}

func allocateJob() *job {
	both := new(jobWithCall)
	both.call = &both.first
	return &both.job
}

// newCall returns the context for the job's next call. A handler may keep its context, so none is used twice.
func (j *job) newCall(parent context.Context, deadline time.Time) *callContext {
	if j.call == nil || j.call.Context != nil {
		j.call = new(callContext)
	}
	c := j.call
	c.Context = parent
	c.deadline = deadline
	c.message[0] = j.delivery.Message()
	c.marks.Batch = c.message[:]
	return c
}

// Deadline returns the end of the call's time, unless a tracer has set an earlier one.
func (c *callContext) Deadline() (time.Time, bool) {
	if other, has := c.Context.Deadline(); has && other.Before(c.deadline) {
		return other, true
	}
	return c.deadline, true
}

// Value adds the call's marks.
func (c *callContext) Value(key any) any {
	if _, isMarks := key.(batching.MarksKey); isMarks {
		return &c.marks
	}
	return c.Context.Value(key)
}
