package sidecar

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// workerException is an error that a worker or a program has sent as data, with its stack frames and inner errors.
type workerException struct {
	Type    string        `json:"type"`
	Message string        `json:"message"`
	Frames  []workerFrame `json:"frames"` // the innermost first

	Cause   *workerException `json:"cause"`
	Context *workerException `json:"context"` // in Python, the error that was being handled when this one was raised
}

type workerFrame struct {
	File     string `json:"file"`
	Line     int    `json:"line"`
	Function string `json:"function"`
	Source   string `json:"source"`
}

// text formats e as a stack trace, because a failed message stores its error as text. It uses Python's form or else
// JavaScript's, which both the grouping of failures and the console can parse.
func (e *workerException) text() string {
	var b strings.Builder
	if slices.ContainsFunc(e.Frames, func(f workerFrame) bool { return strings.HasSuffix(f.File, ".py") }) {
		e.writeTraceback(&b)
	} else {
		e.writeStack(&b)
	}
	return b.String()
}

// cancelledText returns the stack trace for a call that was cancelled. stackAtCancel shows where the handler was at
// that moment, and may be nil. If the handler then raised an error of its own, the trace has that error, with the
// timeout as its cause.
func (resp *workerResponse) cancelledText(stackAtCancel *workerException) string {
	if resp.OwnError && resp.Exception != nil {
		return resp.Exception.withRootCause(stackAtCancel.asTimeout()).text()
	}
	if timeout := cmp.Or(stackAtCancel.asTimeout(), resp.Exception.asTimeout()); timeout != nil {
		return timeout.text()
	}
	return ""
}

// asTimeout returns a TimeoutError with the frames of e. It returns nil if e is nil or has no frames.
func (e *workerException) asTimeout() *workerException {
	if e == nil || len(e.Frames) == 0 {
		return nil
	}
	return &workerException{Type: "TimeoutError", Message: "the handler took too long", Frames: e.Frames}
}

// withRootCause returns a copy of e whose chain of causes ends with timeout. If a cancellation is among the causes,
// timeout replaces it. A nil timeout changes nothing.
func (e *workerException) withRootCause(timeout *workerException) *workerException {
	chain := *e
	nextInChain := &chain.Context
	if e.Cause != nil {
		nextInChain = &chain.Cause
	}
	if *nextInChain == nil || (*nextInChain).isCancellation() {
		*nextInChain = cmp.Or(timeout, *nextInChain)
	} else {
		*nextInChain = (*nextInChain).withRootCause(timeout)
	}
	return &chain
}

// isCancellation reports whether e is the error by which Node or Python cancels a call.
func (e *workerException) isCancellation() bool {
	return e.Type == "AbortError" || strings.HasSuffix(e.Type, ".CancelledError")
}

// anyInChain reports whether e, which may be nil, or one of its causes matches.
func (e *workerException) anyInChain(match func(*workerException) bool) bool {
	return e != nil && (match(e) || cmp.Or(e.Cause, e.Context).anyInChain(match))
}

func (e *workerException) title() string {
	if e.Type == "" || e.Message == "" {
		return e.Type + e.Message
	}
	return e.Type + ": " + e.Message
}

// writeTraceback writes e as Python does: the innermost error first, and the innermost frame last.
func (e *workerException) writeTraceback(b *strings.Builder) {
	switch {
	case e.Cause != nil:
		e.Cause.writeTraceback(b)
		b.WriteString("\n\nThe above exception was the direct cause of the following exception:\n\n")
	case e.Context != nil:
		e.Context.writeTraceback(b)
		b.WriteString("\n\nDuring handling of the above exception, another exception occurred:\n\n")
	}
	b.WriteString("Traceback (most recent call last):\n")
	for _, f := range slices.Backward(e.Frames) {
		fmt.Fprintf(b, "  File \"%s\", line %d, in %s\n", f.File, f.Line, f.Function)
		if f.Source != "" {
			fmt.Fprintf(b, "    %s\n", f.Source)
		}
	}
	b.WriteString(e.title())
}

// writeStack writes e as JavaScript does: the outermost error first, and the innermost frame first.
func (e *workerException) writeStack(b *strings.Builder) {
	b.WriteString(e.title())
	for _, f := range e.Frames {
		fmt.Fprintf(b, "\n    at %s (%s:%d)", cmp.Or(f.Function, "<anonymous>"), f.File, f.Line)
	}
	if inner := cmp.Or(e.Cause, e.Context); inner != nil {
		b.WriteString("\nCaused by: ")
		inner.writeStack(b)
	}
}
