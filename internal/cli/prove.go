package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cause"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/topology"
	"github.com/holdfast-mq/holdfast/triage"
)

func addWait(cmd *cobra.Command, wait *time.Duration) {
	cmd.Flags().DurationVar(wait, "wait", 0, "wait for this `TIME` at most, and report each message's result in the output and the exit code; --wait alone means 5m")
	cmd.Flags().Lookup("wait").NoOptDefVal = defaultWait.String()
}

// strayWait finds the time of a --wait that was typed without an equals sign: it would be
// taken for a queue.
func strayWait(cmd *cobra.Command, args []string) error {
	for _, arg := range args {
		if _, err := time.ParseDuration(arg); err == nil && cmd.Flags().Changed("wait") {
			return fmt.Errorf("write the time of --wait after an equals sign: --wait=%s", arg)
		}
	}
	return nil
}

// prover says what became of replayed messages.
type prover struct {
	*root
	*triage.Following
	wait   time.Duration
	places []string // where those may lie that fail again
	charge bool     // a look at them has a price, and somebody pays it
}

// follow begins to follow the replay with the id of o, if somebody wants to wait.
func (r *root) follow(ctx context.Context, b app.Broker, o *triage.ReplayOptions, wait time.Duration) (*prover, error) {
	p := &prover{root: r, wait: wait}
	if wait <= 0 {
		return p, nil
	}
	following, err := triage.Follow(ctx, b, o.ID)
	o.Follow, p.Following = following, following
	return p, err
}

// fatesLine is the last line of --output json with --wait.
type fatesLine struct {
	Type     string             `json:"type"` // always "fates"
	ReplayID string             `json:"replay_id"`
	Ends     map[triage.End]int `json:"ends"`
}

// from is told each place that messages are replayed from, and the queue that they go to.
func (p *prover) from(b broker.Places, place triage.Place, queue string) {
	parked, _ := b.ParkedPlace(queue)
	for _, where := range []string{parked, place.Queue} {
		if !slices.Contains(p.places, where) {
			p.places = append(p.places, where)
		}
	}
}

// prove waits and says what became of each message. done is what the replay itself came to.
func (p *prover) prove(ctx context.Context, b app.Broker, id string, done error) error {
	if p.Following == nil {
		return done
	}
	defer p.Stop()
	if ctx.Err() != nil || len(p.Fates()) == 0 {
		return done
	}
	p.say("waiting up to %v for their results; Ctrl-C only stops the waiting", p.wait)
	line := p.newProgress("", 0)
	err := p.Wait(ctx, b, p.places, p.wait, func() { line.draw(func(time.Time) string { return endsText(p.Ends()) }) })
	line.clear()
	if err != nil {
		return errors.Join(done, err)
	}
	if p.json() {
		for _, fate := range p.Fates() {
			if err := p.emit(fate); err != nil {
				return err
			}
		}
		err = p.emit(fatesLine{"fates", id, p.Ends()})
	} else {
		p.list()
		_, err = fmt.Fprintf(p.Stdout, "of %s: %s\n", english.Count(len(p.Fates()), "message"), endsText(p.Ends()))
	}
	if err != nil {
		return err
	}
	p.warnUnexplained()
	p.next(ctx, b)
	if err = endsError(p.Ends(), done); err != nil {
		return err
	}
	others := p.Elsewhere()
	if len(others) == 0 {
		return nil
	}
	var failed []string
	for _, queue := range slices.Sorted(maps.Keys(others)) {
		failed = append(failed, fmt.Sprintf("%d in %s", others[queue], printable(queue)))
	}
	return withExitCode("copies failed that went to other queues, too: "+strings.Join(failed, ", "), exitFailedOtherwise)
}

// next names the command that shows the first message that has failed again.
func (p *prover) next(ctx context.Context, b app.Broker) {
	if p.url != "" { // it may have a password, and the command would not work without it
		return
	}
	for _, f := range p.Fates() {
		if f.End != triage.EndSame && f.End != triage.EndOther {
			continue
		}
		if name := nameOf(f); name != "" {
			p.say("next: %s", p.command("show", p.where(ctx, b, f), f.Queue, name))
			return
		}
	}
}

// where has the flags that lead to a message which has failed again.
func (p *prover) where(ctx context.Context, b app.Broker, f triage.Fate) *placeFlags {
	parked, shares := b.ParkedPlace(f.Queue)
	if f.Found != "" && f.Found != parked {
		return &placeFlags{from: f.Found, charge: p.charge}
	}
	shared := topology.Namespace(p.namespace).Parked(f.Queue, true)
	if _, err := b.Depth(ctx, parked); broker.Permanent(err) { // a consumer does not report where it parks
		_, err = b.Depth(ctx, shared)
		return &placeFlags{shared: err == nil}
	}
	return &placeFlags{shared: shares && parked == shared}
}

// list tells the messages that failed, one by one as far as somebody reads it.
func (p *prover) list() {
	listed := 0
	for _, f := range p.Fates() {
		if f.End == triage.EndProcessed || f.End == triage.EndUnknown {
			continue
		}
		if listed++; listed > maxRefusals {
			fmt.Fprintln(p.Stdout, "… (--output json lists all)")
			return
		}
		end := endNames[f.End]
		if unexplained(f) {
			end = "failed again, and no new error was recorded"
		}
		text := fmt.Sprintf("#%d %s %s", f.Position, orDash(nameOf(f)), end)
		if f.Error != "" {
			text += ": " + cause.Line(f.Error)
		}
		fmt.Fprintln(p.Stdout, printable(text))
	}
}

func unexplained(f triage.Fate) bool { return f.End == triage.EndSame && f.Error == "" }

func (p *prover) warnUnexplained() {
	if slices.ContainsFunc(p.Fates(), unexplained) {
		p.warn("failures without a new error count as the same reason, but the cause may be different: read the service's log")
	}
}

func nameOf(f triage.Fate) string { return cmp.Or(f.ID, f.MessageID) }

var endNames = map[triage.End]string{
	triage.EndProcessed: "processed",
	triage.EndDiscarded: "discarded by its handler",
	triage.EndSame:      "failed again for the same reason",
	triage.EndOther:     "failed for another reason",
	triage.EndWaiting:   "failed, and will be tried again",
	triage.EndUnknown:   "no news",
}

// endsText counts the ends in the order of their names above. Those that are asked for are
// there also when they are none.
func endsText(ends map[triage.End]int) string {
	var parts []string
	for _, end := range []triage.End{triage.EndProcessed, triage.EndDiscarded, triage.EndSame, triage.EndOther, triage.EndWaiting, triage.EndUnknown} {
		always := end != triage.EndDiscarded && end != triage.EndWaiting
		if n := ends[end]; n > 0 || always {
			parts = append(parts, fmt.Sprintf("%s %d", endNames[end], n))
		}
	}
	return strings.Join(parts, ", ")
}
