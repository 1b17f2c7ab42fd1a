package movecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

// maxStopWait is how long park waits for a person to stop the consumers.
const maxStopWait = 15 * time.Minute

// parker works on the broker, or through a console.
type parker interface {
	Preview(context.Context, parking.Request) (parking.Report, error)
	Park(context.Context, parking.Request) (parking.Report, error)
}

type parkRun struct {
	*cmdutil.Runtime
	request     parking.Request
	dryRun      bool
	hasStore    bool
	askedToStop bool
	warned      []string
}

// NewPark returns the command holdfast park.
func NewPark(r *cmdutil.Runtime) *cobra.Command {
	var where queuesession.Flags
	var acceptRisks, filters []string
	p := &parkRun{Runtime: r}
	cmd := &cobra.Command{
		Use:   "park Q [ID…]",
		Short: "Find the message that another library's consumer cannot get past, and park it",
		Long: "Park finds the message that blocks a consumer of another library, or that it gets again and again. It shows the\n" +
			"suspect, stores a copy, and then lets the consumer pass it. If the consumers must stop for that, it says so and waits.\n\n" +
			"Give ids or a filter to choose the messages yourself. On Kafka you must, because only the service's log says which\n" +
			"record fails. It works on RabbitMQ, Kafka and JetStream.",
		Example: "  holdfast park orders --dry-run\n  holdfast park orders/billing orders-2@1041\n  holdfast park orders --filter body.amount=null",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmdutil.Usagef("name the queue whose consumer is blocked. To list parked messages, type holdfast parked")
			}
			if err := p.setSelection(args[1:], filters); err != nil {
				return err
			}
			ctx := cmd.Context()
			p.request.Queue = args[0]
			p.request.Act = r.AuditAction(where.Why)
			p.request.SideEffects = where.AllowSideEffects
			if d, err := where.Console(ctx, r); err != nil {
				return err
			} else if d != nil {
				defer d.Close()
				d.NoteConsole()
				p.hasStore = true
				return p.run(ctx, d.Holds.Parker(acceptRisks))
			}
			return p.runOnBroker(ctx, &where, acceptRisks)
		},
	}
	cmd.Flags().BoolVar(&p.dryRun, "dry-run", false, "show the suspects, and park nothing")
	cmd.Flags().StringArrayVar(&filters, "filter", nil, "park the waiting messages that match this `FILTER`, such as body.amount=null (repeatable)")
	cmd.Flags().StringArrayVar(&p.request.MessageIDs, "id", nil, "park the first waiting message with this `ID` (repeatable): one that park or peek prints, or its producer's")
	cmd.Flags().DurationVar(&p.request.Observe, "observe", parking.DefaultObserve, "how long to watch whether the consumer moves on")
	cmdutil.AddWhy(cmd, &where.Why)
	cmdutil.AddAcceptRisk(cmd, &acceptRisks)
	where.AddAllowSideEffects(cmd)
	where.Management.AddURL(cmd)
	where.Store.Add(cmd)
	return cmd
}

func (p *parkRun) runOnBroker(ctx context.Context, where *queuesession.Flags, acceptRisks []string) (err error) {
	session, err := queuesession.Open(ctx, p.Runtime, where, queuesession.Options{})
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	typed := p.request.Queue
	if p.request.Queue, err = queueToParkFrom(ctx, session.Driver, typed); err != nil {
		return err
	}
	parker, err := p.NewParker(session.Driver, &where.Management, acceptRisks)
	if err != nil {
		return err
	}
	parker.Audit = session.Broker.Audit
	p.hasStore = session.Broker.Store != nil
	err = p.run(ctx, parker)
	return session.ExplainMistyped(ctx, typed, err)
}

func (p *parkRun) setSelection(ids, filters []string) error {
	p.request.IDs = ids
	p.request.Filter = strings.Join(filters, " ")
	if len(filters) > 0 && strings.TrimSpace(p.request.Filter) == "" {
		return cmdutil.Usagef("--filter is empty")
	}
	if err := p.request.Validate(); err != nil {
		return cmdutil.AsUsage(err)
	}
	return nil
}

// parkLine is the only line of --output json.
type parkLine struct {
	Type   string `json:"type"` // always "result"
	DryRun bool   `json:"dry_run,omitempty"`
	parking.Report
	Error string `json:"error,omitempty"`
}

func (p *parkRun) run(ctx context.Context, with parker) error {
	report, err := p.preview(ctx, with)
	if err == nil && !p.dryRun {
		report, err = p.park(ctx, with, report)
	}
	if p.askedToStop {
		p.Notef("when you have finished parking, start the consumers again")
	}
	if report.Parked > 0 {
		p.Notef("so that the next one needs no person:   %s", cmdutil.DocsURL+parking.PreventionPage)
	}
	if !p.JSON() {
		return err
	}
	line := parkLine{Type: "result", DryRun: p.dryRun, Report: report}
	if err != nil {
		line.Error = err.Error()
	}
	return errors.Join(err, p.EmitJSON(line))
}

func (p *parkRun) preview(ctx context.Context, with parker) (parking.Report, error) {
	report, err := with.Preview(ctx, p.request)
	if err != nil {
		return report, err
	}
	p.print(report)
	switch {
	case p.dryRun:
		p.printDryRun(report)
	case !p.Yes && !p.StdinTerminal && (report.Count > 0 || report.MustStop):
		return report, cmdutil.Usagef("nothing was parked: there is no terminal to ask for confirmation, so give --yes")
	case report.Count == 0 && report.MustStop:
		report, err = p.onceStopped(ctx, report, with.Preview)
		report.Evidence = nil // it is printed
		p.print(report)
	}
	return report, err
}

// onceStopped repeats a request until the consumers are away.
func (p *parkRun) onceStopped(ctx context.Context, report parking.Report, send func(context.Context, parking.Request) (parking.Report, error)) (_ parking.Report, err error) {
	request := p.request
	request.Observe = 0
	for began := time.Now(); time.Since(began) < maxStopWait; {
		if report.MustStop && !p.askedToStop {
			p.askedToStop = true
			p.Notef("stop all consumers of %s now. Holdfast waits up to %s, and then goes on by itself", render.Printable(request.Queue), textfmt.Age(maxStopWait))
		}
		request.Wait = p.askedToStop
		report, err = send(ctx, request)
		if err != nil || !report.MustStop {
			return report, err
		}
	}
	return report, cmdutil.Incomplete("nothing was parked: the consumers still run")
}

func (p *parkRun) park(ctx context.Context, with parker, preview parking.Report) (parking.Report, error) {
	if preview.Count == 0 {
		return preview, p.whyNothing(preview)
	}
	if err := p.Confirm(ctx, "Park %s?", describeChosen(preview)); err != nil {
		return preview, err
	}
	goal := preview.Count + len(preview.Missing)
	p.request.IDs = preview.IDs
	p.request.MessageIDs = nil
	p.request.Filter = ""
	p.request.Limit = preview.Count
	report, err := p.onceStopped(ctx, preview, with.Park)
	report.Suspects = preview.Suspects // a search by ids does not weigh them
	if report.Parked > 0 && !p.JSON() {
		fmt.Fprintf(p.Stdout, "parked %s in %s\n", textfmt.Count(report.Parked, "message"), render.Printable(report.To))
		p.suggestOthers(preview)
		p.printNextSteps(report)
	}
	report.Missing = append(preview.Missing, report.Missing...)
	switch {
	case err != nil:
		return report, err
	case report.Refusal != "":
		return report, p.whyNothing(report)
	case report.Parked < report.Count || len(report.IDs) < len(preview.IDs) || goal > preview.Count:
		return report, cmdutil.Incomplete(fmt.Sprintf("%d of %d were not found: a consumer has them, or has finished them. To look again: %s", goal-report.Parked, goal, p.command("park")))
	}
	return report, nil
}

// printNextSteps offers no replay of the healthy records: only a person knows whether their order matters.
func (p *parkRun) printNextSteps(r parking.Report) {
	replay := "replay " + r.ReplayFlags()
	if p.hasStore {
		replay += " --why fixed"
	}
	p.Notef("once the service is fixed:   %s", p.command(replay))
	for _, d := range r.Displaced {
		p.Notef("decide on %s:   %s", d.Describe(), p.command("parked --messages --group "+textfmt.ShellWord(d.Group)))
	}
}

func describeChosen(r parking.Report) string {
	if r.Count > cmdutil.MaxShownSuspects || r.Count != len(r.IDs) || r.Count == 0 {
		return textfmt.Count(r.Count, "message")
	}
	return fmt.Sprintf("%s (%s)", textfmt.Count(r.Count, "message"), render.Printable(strings.Join(r.IDs, ", ")))
}

func (p *parkRun) whyNothing(r parking.Report) error {
	if r.Refusal != "" {
		return cmdutil.Usagef("nothing was parked: %s", cmdutil.WordRefusals(r.Refusal))
	}
	if p.request.Selects() {
		return cmdutil.Incomplete("nothing was parked: no message that was read matches. To list the suspects: " + p.command("park --dry-run"))
	}
	if len(r.Suspects)+len(r.Heads) > 0 {
		return cmdutil.Incomplete("nothing was parked: nothing shows that the service fails on one particular message. Its log says which:\n  " +
			strings.Join(cmdutil.WaysToSelect(r, p.command), "\n  "))
	}
	return cmdutil.Incomplete("nothing was parked: no suspect was found. To watch longer: " + p.command("park --dry-run --observe 1m"))
}

func (p *parkRun) print(r parking.Report) {
	if !p.JSON() {
		p.PrintSuspects(r)
	}
	if len(r.Missing) > 0 && r.Count > 0 {
		p.Warnf("no waiting message has the id %s", textfmt.Or(r.Missing))
	}
	for _, warning := range r.Warnings {
		if !slices.Contains(p.warned, warning) {
			p.warned = append(p.warned, warning)
			p.Warnf("%s", warning)
		}
	}
}

func (p *parkRun) printDryRun(r parking.Report) {
	result := "would park " + describeChosen(r)
	switch {
	case r.MustStop && r.Count == 0:
		result = "would wait for the consumers to stop, and then show the message"
	case r.MustStop:
		result += ", once the consumers are stopped"
	case r.Count == 0:
		for line := range strings.SplitSeq(p.whyNothing(r).Error(), "\n") {
			p.Notef("%s", line)
		}
	}
	if r.Count > 0 {
		p.suggestOthers(r)
	}
	if !p.JSON() {
		fmt.Fprintln(p.Stdout, "dry run: "+result)
	}
}

func (p *parkRun) suggestOthers(r parking.Report) {
	if i := slices.IndexFunc(r.Suspects, func(s parking.Suspect) bool { return !s.Chosen }); i >= 0 {
		p.Notef("to choose suspects yourself, name them, as in:   %s", p.command("park", r.Suspects[i].ID))
	}
}

func (p *parkRun) command(words string, ids ...string) string {
	if p.Namespace != app.DefaultNamespace {
		words += " --namespace " + textfmt.ShellWord(p.Namespace)
	}
	return "holdfast " + words + " " + textfmt.ShellOperands(append([]string{p.request.Queue}, ids...)...)
}

// queueToParkFrom lets a topic stand for its only group, unless that also reads other topics.
func queueToParkFrom(ctx context.Context, b app.Broker, typed string) (string, error) {
	name, err := resolve.Typed(ctx, b, typed)
	switch {
	case len(name.Groups) == 0:
		return name.Queue, err
	case len(name.Groups) > 1, resolve.IsTopicList(name.Groups[0]):
		return "", queuesession.ChooseGroup(name)
	}
	return name.Groups[0], nil
}
