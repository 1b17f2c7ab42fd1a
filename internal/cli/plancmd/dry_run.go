package plancmd

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// dryRunLine is the result of a dry run in --output json.
type dryRunLine struct {
	storesession.LineType
	failures.DryRun
	Verb     string           `json:"verb"`
	Dry      bool             `json:"dry_run"`
	Selects  string           `json:"selects"`  // the filter in words
	Compared map[int64]string `json:"compared"` // by number, the values of the sample that the filter compares
}

// dryRun prints what a replay or discard of stored messages would do, without making a plan. editDiff is the diff of an
// edit that the person has just made to one message. rest, if it is not nil, adds the messages that are still on the
// broker, and prints the total.
func dryRun(ctx context.Context, session *storesession.Session, r failures.Request, editDiff []string, management *cmdutil.ManagementFlags, rest RestFunc) error {
	searchCtx, clearProgress := session.ShowSearch(ctx)
	result, err := askForDryRun(searchCtx, session, r, management)
	clearProgress()
	if err != nil {
		return err
	}
	if r.Edit != nil {
		result.Difference = editDiff
	}
	line := dryRunLine{
		LineType: storesession.LineType{Type: "result"}, DryRun: result, Verb: string(r.Kind) + "ed", Dry: true,
		Selects: r.Filter.Describe(session.Snapshot.At),
	}
	line.Compared, err = session.Messages.Compared(ctx, r.Filter, result.Sample)
	if err != nil {
		return err
	}
	storesession.WarnUnchecked(session.Runtime, result.Unchecked)
	if session.JSON() {
		err = session.EmitJSON(line)
	} else {
		err = printDryRun(ctx, session, r, &line)
	}
	rest = rest.unlessLimitReached(result.Moved, r.Limit)
	if err == nil && rest != nil {
		return rest(ctx, int(result.Moved), nil)
	}
	if err != nil || session.JSON() {
		return err
	}
	noun := "stored message"
	if result.Held.Total > 0 { // held messages are on the broker, not in the store
		noun = "message"
	}
	session.Printf("dry run: would %s %s; nothing was changed", r.Kind, textfmt.Amount(result.Moved, noun))
	return nil
}

func printDryRun(ctx context.Context, session *storesession.Session, r failures.Request, line *dryRunLine) error {
	result := &line.DryRun
	if err := printGroups(session, result.Groups, groupTitles(ctx, session, result)); err != nil {
		return err
	}
	out := render.Details{W: session.Stdout}
	if len(result.Groups) == 0 || needsExamples(r.Filter) { // an older console names no groups
		printSelection(&out, line.Selects, result.Sample, line.Compared)
	}
	printFirstBody(session, &out, result.FirstBody)
	printPlanExclusions(session, &out, &failures.Preview{Refused: result.Refused, Taken: result.Taken, Beyond: result.Beyond})
	printHeldLeftOut(session, &out, &result.Held)
	out.Lines("changes", strings.Join(result.Difference, "\n"))
	for _, warning := range result.Warnings {
		session.Warnf("%s", cmdutil.WordRefusals(warning))
	}
	if result.Refusal != "" {
		session.Warnf("this is refused: %s", cmdutil.WordRefusals(result.Refusal))
	}
	return nil
}

// groupTitles returns the title of each group by id. The store may not know a group whose messages are all held on the
// broker, so the dry run brings those titles along.
func groupTitles(ctx context.Context, session *storesession.Session, result *failures.DryRun) map[string]string {
	titles := map[string]string{}
	for id := range result.Groups {
		titles[id] = result.Held.Titles[id]
		if g, err := session.Groups.Get(ctx, id); err == nil {
			titles[id] = g.Label()
		}
	}
	return titles
}

// askForDryRun runs the dry run in the store. To check the target queues of a replay, that needs their broker. A
// console has its own connections, but a database has none. So this opens the command's broker, if the store takes
// messages from it.
func askForDryRun(ctx context.Context, session *storesession.Session, r failures.Request, management *cmdutil.ManagementFlags) (result failures.DryRun, err error) {
	// The URL shows that a drained queue is on the command's broker, or else a marker that serve has left there.
	isOnCommandsBroker := func(p failures.Place) bool {
		return session.Scope.Match(p) == queues.SameBroker || p.Broker == session.Scope.Marked
	}
	i := slices.IndexFunc(session.Snapshot.Places, isOnCommandsBroker)
	brokerURL := session.FlagOrEnv(session.BrokerURL, cmdutil.BrokerVariables)
	canOpen := i >= 0 && !strings.HasPrefix(brokerURL, "embedded:") // opening the embedded broker would start a server
	needsBroker := !session.Remote() && r.Kind == failures.Replay
	if !canOpen || !needsBroker {
		return session.Plans.DryRun(ctx, r)
	}
	const sharedParked = false
	openErr := session.WithBroker(ctx, sharedParked, func(b app.Broker) error {
		opened := failures.DryRunBroker{Name: session.Snapshot.Places[i].Broker, Driver: b, Rules: session.QueueRules(b, management)}
		result, err = session.Plans.DryRun(ctx, r, opened)
		return nil
	})
	if openErr != nil { // go on without the broker's checks
		session.Warnf("%v", openErr)
		return session.Plans.DryRun(ctx, r)
	}
	return result, err
}
