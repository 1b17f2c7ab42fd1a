package movecmd

import (
	"context"
	"errors"
	"fmt"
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
			console, err := where.Console(ctx, r)
			if err != nil {
				return err
			}
			if console == nil {
				return p.runOnBroker(ctx, &where, acceptRisks)
			}
			defer console.Close()
			console.NoteConsole()
			p.hasStore = true
			return p.run(ctx, console.Holds.Parker(acceptRisks))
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
	cannotConfirm := !p.Yes && !p.StdinTerminal
	mayPark := report.Count > 0 || report.MustStop
	switch {
	case p.dryRun:
		p.printDryRun(report)
	case cannotConfirm && mayPark:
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
	wasNeverFound := len(preview.Missing) > 0
	wasLostSincePreview := report.Parked < report.Count || len(report.IDs) < len(preview.IDs)
	switch {
	case err != nil:
		return report, err
	case report.Refusal != "":
		return report, p.whyNothing(report)
	case wasNeverFound || wasLostSincePreview:
		return report, cmdutil.Incomplete(fmt.Sprintf("%d of %d were not found: a consumer has them, or has finished them. To look again: %s", goal-report.Parked, goal, p.command("park")))
	}
	return report, nil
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
