package movecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/topology"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file prints what replay --wait has learned. A [triage.Fate] is the result of one message, and its End says how
// it went.

// replayResultsLine is the last line of --output json with --wait.
type replayResultsLine struct {
	Type     string             `json:"type"` // always "fates"
	ReplayID string             `json:"replay_id"`
	Ends     map[triage.End]int `json:"ends"`
}

// printResults prints each message's result in JSON. The text has the first failures, and the counts.
func (w *replayWatcher) printResults(replayID string) error {
	if !w.JSON() {
		w.printFailures()
		_, err := fmt.Fprintf(w.Stdout, "of %s: %s\n", textfmt.Count(len(w.Fates()), "message"), resultsText(w.Ends()))
		return err
	}
	for _, fate := range w.Fates() {
		fate.Error = textfmt.WithoutCredentials(fate.Error)
		if err := w.EmitJSON(fate); err != nil {
			return err
		}
	}
	return w.EmitJSON(replayResultsLine{"fates", replayID, w.Ends()})
}

// printFailures lists the first messages that have failed again, or that their handler has discarded.
func (w *replayWatcher) printFailures() {
	listed := 0
	for _, fate := range w.Fates() {
		if fate.End == triage.EndProcessed || fate.End == triage.EndTaken || fate.End == triage.EndUnknown {
			continue
		}
		listed++
		if listed > maxListedMessages {
			fmt.Fprintln(w.Stdout, "… (--output json lists all)")
			return
		}
		end := resultNames[fate.End]
		if failedWithoutError(fate) {
			end = "failed again, and no new error was recorded"
		}
		text := fmt.Sprintf("#%d %s %s", fate.Position, render.OrDash(messageName(fate)), end)
		if fate.Error != "" {
			text += ": " + textfmt.WithoutCredentials(fingerprint.Line(fate.Error))
		}
		fmt.Fprintln(w.Stdout, render.Printable(text))
	}
}

func failedWithoutError(fate triage.Fate) bool { return fate.End == triage.EndSame && fate.Error == "" }

func (w *replayWatcher) warnOfFailuresWithoutError() {
	if slices.ContainsFunc(w.Fates(), failedWithoutError) {
		w.Warnf("failures without a new error count as the same reason, but the cause may be different: read the service's log")
	}
}

// suggestShow names the command that shows the first message that has failed again.
func (w *replayWatcher) suggestShow(ctx context.Context, driver app.Broker) {
	if w.BrokerURL != "" { // The command would have to repeat --broker, which may have a password.
		return
	}
	for _, fate := range w.Fates() {
		if fate.End != triage.EndSame && fate.End != triage.EndOther {
			continue
		}
		if name := messageName(fate); name != "" {
			w.Notef("next: %s", queuesession.SuggestedCommand(w.Runtime, "show", w.flagsToShow(ctx, driver, fate), fate.Queue, name))
			return
		}
	}
}

// flagsToShow returns the flags with which holdfast show finds a message that has failed again.
func (w *replayWatcher) flagsToShow(ctx context.Context, driver app.Broker, fate triage.Fate) queuesession.Flags {
	parked, isShared := driver.ParkedPlace(fate.Queue)
	if fate.Found != "" && fate.Found != parked { // Found is the failure queue in which the copy has turned up.
		return queuesession.Flags{From: fate.Found, AllowSideEffects: w.allowsSideEffects}
	}
	shared := topology.Namespace(w.Namespace).Parked(fate.Queue, true)
	// A consumer does not report where it parks. If its queue has no parked queue of its own, try the shared one.
	if _, err := broker.DescribeQueue(ctx, driver, parked); broker.Permanent(err) {
		_, err = driver.Depth(ctx, shared)
		return queuesession.Flags{Shared: err == nil}
	}
	return queuesession.Flags{Shared: isShared && parked == shared}
}

func messageName(fate triage.Fate) string { return cmp.Or(fate.ID, fate.MessageID) }

var resultNames = map[triage.End]string{
	triage.EndProcessed: "processed",
	triage.EndTaken:     "taken without a new failure",
	triage.EndDiscarded: "discarded by its handler",
	triage.EndSame:      "failed again for the same reason",
	triage.EndOther:     "failed for another reason",
	triage.EndWaiting:   "failed, and will be tried again",
	triage.EndUnknown:   "no news",
}

// resultsText counts the results. The four main ones are listed even if they are zero.
func resultsText(ends map[triage.End]int) string {
	var parts []string
	for _, end := range []triage.End{triage.EndProcessed, triage.EndTaken, triage.EndDiscarded, triage.EndSame, triage.EndOther, triage.EndWaiting, triage.EndUnknown} {
		isListedIfZero := end != triage.EndTaken && end != triage.EndDiscarded && end != triage.EndWaiting
		if n := ends[end]; n > 0 || isListedIfZero {
			parts = append(parts, fmt.Sprintf("%s %d", resultNames[end], n))
		}
	}
	return strings.Join(parts, ", ")
}
