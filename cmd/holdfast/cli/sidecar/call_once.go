package sidecar

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast"
)

const (
	// A service that is down gets restartWait to come back, since the previous message may have crashed it.
	restartWait = 5 * time.Second
	restartPoll = 100 * time.Millisecond
)

// Answer is what a service has said about a message: a verdict such as "done" or "retry", and the error's text.
type Answer struct{ Verdict, Error string }

// Done reports whether the service has processed the message.
func (a Answer) Done() bool { return a.Verdict == string(done) }

// Discarded reports whether the service has dropped the message on purpose.
func (a Answer) Discarded() bool { return a.Verdict == string(discard) }

// awaitError is an error made by [holdfast.Await]. It says that the service is down, and has a probe that tells when
// the service is back.
type awaitError interface {
	error
	HoldfastAwait() func(context.Context) error
}

// CallOnce calls a handler without a consumer, for the command holdfast try. If the service is down, CallOnce waits
// briefly for it, and calls again. It returns an error if the service does not come back, or if ctx ends. The failure
// of the message itself is in the Answer.
func CallOnce(ctx context.Context, handle holdfast.Handler, m *holdfast.Message, timeout time.Duration) (Answer, error) {
	call := func() error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return handle(ctx, m)
	}
	err := call()
	if down, isDown := errors.AsType[awaitError](err); isDown {
		if !awaitReachable(ctx, down.HoldfastAwait(), min(timeout, restartWait)) {
			return Answer{}, err
		}
		err = call()
	}
	if err == nil {
		return Answer{Verdict: string(done)}, nil
	}
	return Answer{string(verdictOfError(err)), err.Error()}, ctx.Err()
}

// awaitReachable polls the probe ready, and reports whether it has passed in time.
func awaitReachable(ctx context.Context, ready Probe, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for ready(ctx) != nil {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(restartPoll):
		}
	}
	return true
}

// verdictOfError recovers the verdict from a handler's error, and so reverses [verdict.outcome]. The errors of package
// holdfast have private types, so it recognizes them by their methods.
func verdictOfError(err error) verdict {
	var withReason interface{ HoldfastReason() string }
	if errors.As(err, &withReason) && withReason.HoldfastReason() == string(holdfast.ReasonMalformed) {
		return malformed
	}
	if _, down := errors.AsType[awaitError](err); down {
		return hold
	}
	var withVerdict interface {
		HoldfastVerdict() (string, time.Duration)
	}
	if errors.As(err, &withVerdict) {
		word, _ := withVerdict.HoldfastVerdict()
		if v, err := parseVerdict(word); err == nil {
			return v
		}
	}
	return retry
}
