package sidecar

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// workerException is an error as data.
type workerException struct {
	Type    string        `json:"type"`
	Message string        `json:"message"`
	Frames  []workerFrame `json:"frames"` // the innermost first

	Cause   *workerException `json:"cause"`
	Context *workerException `json:"context"` // what was being handled when it was raised
}

type workerFrame struct {
	File     string `json:"file"`
	Line     int    `json:"line"`
	Function string `json:"function"`
	Source   string `json:"source"`
}

// text is a stack trace. The failure headers carry text, and grouping and the console read these two forms.
func (e *workerException) text() string {
	var b strings.Builder
	if slices.ContainsFunc(e.Frames, func(f workerFrame) bool { return strings.HasSuffix(f.File, ".py") }) {
		e.writeTraceback(&b)
	} else {
		e.writeStack(&b)
	}
	return b.String()
}

// cancelledText says where a cancelled handler was, and what it has made of that. stack may be nil.
func (resp *workerResponse) cancelledText(stack *workerException) string {
	if resp.OwnError && resp.Exception != nil {
		return resp.Exception.causedBy(stack.asTimeout()).text()
	}
	if timeout := cmp.Or(stack.asTimeout(), resp.Exception.asTimeout()); timeout != nil {
		return timeout.text()
	}
	return ""
}

// asTimeout returns nil if e is nil or has no frames.
func (e *workerException) asTimeout() *workerException {
	if e == nil || len(e.Frames) == 0 {
		return nil
	}
	return &workerException{Type: "TimeoutError", Message: "the handler took too long", Frames: e.Frames}
}

// causedBy returns a copy of e whose causes end with timeout, which takes the place of the language's own cancellation.
// timeout may be nil.
func (e *workerException) causedBy(timeout *workerException) *workerException {
	chain := *e
	inner := &chain.Context
	if e.Cause != nil {
		inner = &chain.Cause
	}
	if *inner == nil || (*inner).Type == "AbortError" || strings.HasSuffix((*inner).Type, ".CancelledError") {
		*inner = cmp.Or(timeout, *inner)
	} else {
		*inner = (*inner).causedBy(timeout)
	}
	return &chain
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
