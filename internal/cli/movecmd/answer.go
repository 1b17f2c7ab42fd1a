package movecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/triage"
)

type answerFlags struct {
	location    queuesession.Location
	body        cmdutil.BodyFlags
	contentType string
	typ         string
	why         string
}

// NewAnswer returns the command holdfast answer.
func NewAnswer(r *cmdutil.Runtime) *cobra.Command {
	var f answerFlags
	cmd := &cobra.Command{
		Use:   "answer Q ID",
		Short: "Answer a parked request by hand: its caller gets the reply, and Holdfast removes the request",
		Args:  queuesession.QueueAndID,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			body, err := f.body.Read(r)
			if err != nil {
				return err
			}
			return f.location.WithQueue(ctx, r, &args[0], func(b app.Broker) error {
				p := f.location.QueueFor(b, args[0])
				if _, err := f.location.PrepareBrowseByID(ctx, r, f.location.Broker, p, args[1]); err != nil {
					return err
				}
				if f.location.Broker.StoredQueues[p.Queue] != nil {
					return f.answerStored(ctx, p, args[1], body)
				}
				reply := &broker.Reply{Body: body, ContentType: f.contentType, Type: f.typ}
				m, err := triage.Answer(ctx, b, p, args[1], reply, func(m *broker.Stored) error {
					return confirmReply(ctx, r, m)
				})
				if err != nil {
					f.location.NameHeldID(ctx, r, err, "answer", args[1])
					return err
				}
				return printAnswered(r, m)
			})
		},
	}
	f.location.Flags.Add(cmd)
	cmdutil.AddWhy(cmd, &f.why)
	f.body.Add(cmd, "answer")
	flags := cmd.Flags()
	flags.StringVar(&f.contentType, "content-type", "", "content type of the answer; defaults to the request's")
	flags.StringVar(&f.typ, "type", "", "message type of the answer")
	return cmd
}

func confirmReply(ctx context.Context, r *cmdutil.Runtime, m *broker.Stored) error {
	return r.Confirm(ctx, "The request wants its reply in queue %q. Send it there?", m.Message.ReplyTo)
}

// answerStored answers a request that is in the failure store.
func (f *answerFlags) answerStored(ctx context.Context, at triage.Place, ref string, body []byte) error {
	d := f.location.Broker.Store
	if _, err := d.Database("an answer to a stored request", ""); err != nil {
		return err
	}
	switch {
	case f.typ != "":
		return cmdutil.Usagef("the answer to a request in the failure store cannot have a --type")
	case !d.Snapshot.Served:
		return cmdutil.Incomplete("nothing was done: start holdfast serve, which sends the answer")
	}
	m, err := triage.Find(ctx, f.location.Broker, at, ref)
	if err != nil {
		return err
	}
	if err := confirmReply(ctx, d.Runtime, m); err != nil {
		return err
	}
	reply := &failures.Edit{Body: body, ContentType: f.contentType, What: "the answer"}
	p, err := plancmd.MakePlan(ctx, d, failures.Request{Kind: failures.Answer, Filter: storebackend.NumberFilter(int64(m.Position) + 1), Edit: reply}, cmp.Or(f.why, "answered by hand"))
	if err != nil {
		return err
	}
	if p.Plan.Twins > 0 { // somebody has to read the warning first
		return errors.Join(p.Report(ctx, 0), cmdutil.Incomplete("nothing was sent: start the plan or cancel it"))
	}
	if err := d.Plans.Start(ctx, p.Plan.ID, storebackend.StartOptions{}, d.AuditAction(f.why)); err != nil {
		return err
	}
	return p.Report(ctx, cmdutil.DefaultWait)
}

func printAnswered(r *cmdutil.Runtime, m *broker.Stored) error {
	if r.JSON() {
		return r.EmitJSON(struct {
			Type          string `json:"type"`
			Verb          string `json:"verb"`
			ID            string `json:"id"`
			ReplyTo       string `json:"reply_to"`
			CorrelationID string `json:"correlation_id"`
		}{"result", "answered", triage.Name(m), m.Message.ReplyTo, m.Message.CorrelationID})
	}
	_, err := fmt.Fprintf(r.Stdout, "answered %s: the reply is in %s, and the request is removed\n",
		render.Printable(triage.Name(m)), render.Printable(m.Message.ReplyTo))
	return err
}
