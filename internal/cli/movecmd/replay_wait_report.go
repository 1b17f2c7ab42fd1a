package movecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/topology"
	"github.com/holdfast-mq/holdfast/triage"
)

// replayResultsLine is the last line of --output json with --wait.
type replayResultsLine struct {
	Type     string             `json:"type"` // always "fates"
	ReplayID string             `json:"replay_id"`
	Ends     map[triage.End]int `json:"ends"`
}

// printResults prints each message's result in JSON. The text has the first failures, and the counts.
func (p *replayWatcher) printResults(replayID string) error {
	if !p.JSON() {
		p.printFailures()
		_, err := fmt.Fprintf(p.Stdout, "of %s: %s\n", textfmt.Count(len(p.Fates()), "message"), resultsText(p.Ends()))
		return err
	}
	for _, fate := range p.Fates() {
		fate.Error = textfmt.WithoutCredentials(fate.Error)
		if err := p.EmitJSON(fate); err != nil {
			return err
		}
	}
	return p.EmitJSON(replayResultsLine{"fates", replayID, p.Ends()})
}

// printFailures lists the first messages that were not processed.
func (p *replayWatcher) printFailures() {
	listed := 0
	for _, f := range p.Fates() {
		if f.End == triage.EndProcessed || f.End == triage.EndTaken || f.End == triage.EndUnknown {
			continue
		}
		listed++
		if listed > maxListedMessages {
			fmt.Fprintln(p.Stdout, "… (--output json lists all)")
			return
		}
		end := resultNames[f.End]
		if failedWithoutError(f) {
			end = "failed again, and no new error was recorded"
		}
		text := fmt.Sprintf("#%d %s %s", f.Position, render.OrDash(messageName(f)), end)
		if f.Error != "" {
			text += ": " + textfmt.WithoutCredentials(fingerprint.Line(f.Error))
		}
		fmt.Fprintln(p.Stdout, render.Printable(text))
	}
}

func failedWithoutError(f triage.Fate) bool { return f.End == triage.EndSame && f.Error == "" }

func (p *replayWatcher) warnUnexplained() {
	if slices.ContainsFunc(p.Fates(), failedWithoutError) {
		p.Warnf("failures without a new error count as the same reason, but the cause may be different: read the service's log")
	}
}

// suggestShow names the command that shows the first message that has failed again.
func (p *replayWatcher) suggestShow(ctx context.Context, b app.Broker) {
	if p.BrokerURL != "" { // it may have a password, and the command would not work without it
		return
	}
	for _, f := range p.Fates() {
		if f.End != triage.EndSame && f.End != triage.EndOther {
			continue
		}
		if name := messageName(f); name != "" {
			p.Notef("next: %s", queuesession.SuggestedCommand(p.Runtime, "show", p.locate(ctx, b, f), f.Queue, name))
			return
		}
	}
}

// locate has the flags that lead to a message which has failed again.
func (p *replayWatcher) locate(ctx context.Context, b app.Broker, f triage.Fate) queuesession.Flags {
	parked, shares := b.ParkedPlace(f.Queue)
	if f.Found != "" && f.Found != parked {
		return queuesession.Flags{From: f.Found, AllowSideEffects: p.allowsSideEffects}
	}
	shared := topology.Namespace(p.Namespace).Parked(f.Queue, true)
	if _, err := broker.DescribeQueue(ctx, b, parked); broker.Permanent(err) { // a consumer does not report where it parks
		_, err = b.Depth(ctx, shared)
		return queuesession.Flags{Shared: err == nil}
	}
	return queuesession.Flags{Shared: shares && parked == shared}
}

func messageName(f triage.Fate) string { return cmp.Or(f.ID, f.MessageID) }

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
		always := end != triage.EndTaken && end != triage.EndDiscarded && end != triage.EndWaiting
		if n := ends[end]; n > 0 || always {
			parts = append(parts, fmt.Sprintf("%s %d", resultNames[end], n))
		}
	}
	return strings.Join(parts, ", ")
}
