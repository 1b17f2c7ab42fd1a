package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/embedded"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// PrintError writes each line of err after "holdfast: ", and then the advice of [ErrorAdvice].
func PrintError(w io.Writer, err error) {
	text := strings.TrimSpace(RefusalsInFlagTerms(err.Error()))
	if text == "" {
		return
	}
	if ExitCode(err) == ExitUsage { // other errors may quote a service, whose paths must not become links to the manual
		text = LinkDocs(text)
	}
	lines := slices.Compact(strings.Split(text, "\n")) // each queue of a command may report the same refusal
	for _, line := range lines {
		if strings.TrimSpace(line) == context.Canceled.Error() {
			continue // the advice says "ended by a signal" instead
		}
		line = strings.TrimPrefix(strings.TrimPrefix(line, "holdfast: "), "triage: ") // the libraries' prefixes
		fmt.Fprintf(w, "holdfast: %s\n", render.Printable(strings.ReplaceAll(line, "\t", "  ")))
	}
	if advice := ErrorAdvice(err); advice != "" {
		fmt.Fprintf(w, "holdfast: %s\n", advice)
	}
}

// ErrorAdvice returns what the user can do about err, or "". The libraries cannot give this advice, because they do not
// know the command's flags and variables.
//
// A replay publishes a "copy" of a failed message, and removes the "original" once the broker has confirmed that copy.
func ErrorAdvice(err error) string {
	var usage *usageError
	var missed *app.MissedError
	var refused *moves.RefusedError
	switch {
	case errors.As(err, &refused):
		return refusalAdvice(refused.Risk)
	case errors.As(err, &usage), errors.As(err, &missed), IsAny(err, triage.ErrCallerGone, store.ErrDamaged):
		// These explain themselves, and may wrap an error whose advice below would be wrong. For example, ErrDamaged
		// wraps store.ErrUnreachable, although the database answers.
		return ""
	case IsAboutEmbeddedBroker(err):
		return embeddedAdvice(err)
	case errors.Is(err, broker.ErrCredentials):
		return "the broker answers and refuses the login: check --broker, HOLDFAST_BROKER or AMQP_URL"
	case errors.Is(err, broker.ErrUnreachable):
		return "check that the broker is up, and the address in --broker, HOLDFAST_BROKER or AMQP_URL"
	case errors.Is(err, broker.ErrUnrouted):
		return "no queue took the copy, so its original stays: check that the target exists, then run the same command again"
	case errors.Is(err, broker.ErrRefused) && !errors.Is(err, broker.ErrPermission):
		// A missing permission is left out, because neither of these causes would apply.
		return "the broker refused the copy, so its original stays: the target may be full, or the message too large; fix that, then run the same command again"
	case errors.Is(err, broker.ErrUnknown):
		return unconfirmedAdvice(err)
	case errors.Is(err, store.ErrUnreachable):
		return "check that the database is up, and the address in --store, HOLDFAST_STORE or DATABASE_URL"
	case errors.Is(err, context.Canceled):
		return "ended by a signal"
	default:
		return ""
	}
}

// unconfirmedAdvice is the advice for a request that the broker has neither confirmed nor refused.
func unconfirmedAdvice(err error) string {
	if isFromReadOnlyCommand(err) {
		return "a request got no answer. This command only reads, so you can run it again"
	}
	return "the broker did not say whether it stored the last copies, so their originals stay: running the same command again may duplicate those"
}

// IsAboutEmbeddedBroker reports whether the cause of err is the folder or the process of an embedded broker, which runs
// inside a Holdfast program. The usual advice, such as to check the broker's address, would then mislead.
func IsAboutEmbeddedBroker(err error) bool {
	return errors.As(err, new(*embedded.OwnerError)) || errors.As(err, new(*embedded.NoBrokerError)) || errors.As(err, new(*app.EmbeddedError))
}

// embeddedAdvice is the advice for an embedded broker. One process, the owner, runs that broker, and others connect to
// it. The result is empty for the errors whose text already has the remedy.
func embeddedAdvice(err error) string {
	ownerErr, isAboutOwner := errors.AsType[*embedded.OwnerError](err)
	ownerEnded := isAboutOwner && ownerErr.Ended
	switch {
	case errors.As(err, new(*embedded.NoBrokerError)):
		return "check the folder in --broker or HOLDFAST_BROKER: a relative path starts at the current directory. The first program that publishes or consumes creates the broker"
	case ownerEnded && errors.Is(err, broker.ErrUnknown) && !isFromReadOnlyCommand(err):
		return fmt.Sprintf("the next process takes over from process %d: run the command again, which may duplicate the last messages", ownerErr.PID)
	case ownerEnded:
		return fmt.Sprintf("the next process takes over from process %d: run the command again", ownerErr.PID)
	case errors.Is(err, broker.ErrUnknown):
		return unconfirmedAdvice(err)
	}
	return ""
}
