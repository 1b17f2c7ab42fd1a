package movecmd

import (
	"context"
	"errors"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// When many messages fail, a Holdfast consumer puts them into a hold queue, from which they return by themselves. Most
// commands leave those messages alone. This file tells the user about the ones that match, so that nobody takes an
// empty parked queue for the end of the problem.

// readHold counts the held messages of q that a query selects. A hold queue that does not exist counts as empty. After
// any other error, wasRead is false, and there is a warning.
func readHold(ctx context.Context, session *queuesession.Session, q queues.FailureQueue, query contents.HoldQuery) (hold contents.Hold, wasRead bool, warnings queuesession.Notices) {
	// This read removes nothing, so the stricter matching of a removal does not apply.
	query.Select.Exact = false
	query.Select.LeftOut = nil
	hold, err := session.Holds.Read(ctx, q, query)
	if err != nil && !errors.Is(err, broker.ErrMissing) {
		what := "the held messages"
		if depth, _ := session.Driver.Depth(ctx, q.Name); depth.Messages > 0 { // a user who may not read a queue may often count it
			what = textfmt.Amount(int64(depth.Messages), "held message")
		}
		warnings.Warnf("%s in %s could not be read: %s", what, q.Name, render.FirstLine(err.Error()))
		return hold, false, warnings
	}
	return hold, true, nil
}

// readHolds counts the selected messages in each hold queue of the command.
func readHolds(ctx context.Context, session *queuesession.Session, selection triage.Selection) (holds []contents.Hold, warnings queuesession.Notices) {
	for _, q := range session.Queues.HoldsFor(selection) {
		hold, _, readWarnings := readHold(ctx, session, q, contents.HoldQuery{Select: selection})
		holds = append(holds, hold)
		warnings = append(warnings, readWarnings...)
	}
	return holds, warnings
}

// notesOnHeld returns notes on the held messages that a command selects, but leaves. verb is the command that would
// take them, with its flags.
func notesOnHeld(ctx context.Context, session *queuesession.Session, selector *queuesession.Selector, verb string) queuesession.Notices {
	selection, err := selector.SelectionOfHeld()
	if err != nil {
		return nil // The command reports the mistake in its flags.
	}
	holds, notices := readHolds(ctx, session, selection)
	for _, hold := range holds {
		notices = append(notices, describeHeldLeft(session.Runtime, hold, selector, verb)...)
	}
	return notices
}

// notesOnHeldID is [notesOnHeld] for a command that takes one id, and has ended with err. It looks only if the id was
// not found.
func notesOnHeldID(ctx context.Context, session *queuesession.Session, err error, verb, id string) queuesession.Notices {
	if !errors.Is(err, triage.ErrNotFound) {
		return nil
	}
	holds, notices := readHolds(ctx, session, triage.Selection{IDs: []string{id}})
	for _, hold := range holds {
		if hold.Left > 0 && hold.Source != "" {
			command := queuesession.SuggestedCommand(session.Runtime, verb, queuesession.Flags{From: hold.Queue}, hold.Source, id)
			notices.Notef("that message is held, so name its queue:   %s", command)
		} else if hold.Unsure {
			notices.Warnf(holdWasChangingFormat, hold.Queue)
		}
	}
	return notices
}

// notesOnUncountedHolds returns a note for each source whose held messages the broker does not show. Without it, the
// replay of a few parked messages could be taken for the end of an outage.
func notesOnUncountedHolds(ctx context.Context, session *queuesession.Session) (notes queuesession.Notices) {
	summarizer := queuesession.Summarizer{Session: session}
	for _, listing := range session.Queues.Named.Listings {
		// A final listing has just a parked queue: the user has named that, or the broker could not be asked.
		if listing.Source != "" && !listing.IsFinal() && !summarizer.CanCountHeld(ctx, listing) {
			notes.Notef("the held messages of %s could not be counted, and a replay leaves them. They come back by themselves", listing.Source)
		}
	}
	return notes
}

const holdWasChangingFormat = "%s may have more held messages that match: it was changing, or its consumer had some of them"

// describeHeldLeft says which messages stay in a hold queue, and suggests the command verb for them.
func describeHeldLeft(r *cmdutil.Runtime, hold contents.Hold, selector *queuesession.Selector, verb string) (notices queuesession.Notices) {
	var counts []string
	if hold.Left > 0 {
		counts = append(counts, textfmt.Count(hold.Left, "held message"))
	}
	if hold.Unread > 0 {
		counts = append(counts, textfmt.Count(hold.Unread, "held message")+" that it has not looked at")
	}
	if len(counts) > 0 {
		notices.Notef("this leaves %s in %s. They come back by themselves while a consumer runs", strings.Join(counts, ", and "), hold.Queue)
	}
	if hold.Unsure {
		notices.Warnf(holdWasChangingFormat, hold.Queue)
	}
	if len(notices) > 0 {
		notices.Notef("  for those:   %s", commandForHeld(r, hold, selector, verb))
	}
	return notices
}

// commandForHeld returns the command that applies verb to the selected messages of a hold queue. holdfast resume takes
// the name of the source, and the other commands take the hold queue as --from.
func commandForHeld(r *cmdutil.Runtime, hold contents.Hold, selector *queuesession.Selector, verb string) string {
	flags, isResume := strings.CutPrefix(verb, "resume")
	if isResume && hold.Source == "" { // The hold queue's name does not show the source, which resume needs.
		verb = "replay" + flags
		isResume = false
	}
	words := append([]string{verb}, selector.Args()...)
	words = append(words, cmdutil.FlagArgs("limit", render.UnlessZero("", selector.Limit))...)
	if r.BrokerURL != "" {
		words = append(words, "--broker URL") // The real one may have a password.
	}
	if isResume {
		if r.Namespace != app.DefaultNamespace {
			words = append(words, "--namespace "+textfmt.ShellWord(r.Namespace))
		}
		return "holdfast " + strings.Join(words, " ") + " " + textfmt.ShellOperands(hold.Source)
	}
	var operands []string
	if hold.Source != "" {
		operands = append(operands, hold.Source)
	}
	return queuesession.SuggestedCommand(r, strings.Join(words, " "), queuesession.Flags{From: hold.Queue}, operands...)
}
