package storecmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/daemon"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

const virtualHostsTimeout = 45 * time.Second

type giveBackFlags struct {
	config daemon.ConfigFlags
	store  cmdutil.StoreFlags
	why    string

	acceptRisks []string
}

func newGiveBack(r *cmdutil.Runtime) *cobra.Command {
	var f giveBackFlags
	cmd := &cobra.Command{
		Use:   "give-back [FILTER]",
		Short: "Return failed messages to the queues from which the store took them",
		Long: "Give-back returns the failed messages of the failure store to their parked and dead-letter\n" +
			"queues. It replays nothing. It reads the same configuration as holdfast serve. First stop serve,\n" +
			"or restart it without these queues. If give-back is interrupted, run it again.\n\n" +
			"The exit code is 1 if messages that match are still in the store.",
		Example: "  holdfast store give-back\n  holdfast store give-back queue:orders --config serve.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd.Context(), r, storebackend.FilterFromArgs(args))
		},
	}
	f.config.AddFile(cmd)
	f.store.Add(cmd)
	cmdutil.AddAcceptRisk(cmd, &f.acceptRisks)
	cmd.Flags().StringVar(&f.why, "why", "holdfast store give-back", "the reason, for the audit log")
	return cmd
}

func (f *giveBackFlags) run(ctx context.Context, r *cmdutil.Runtime, filter failures.Filter) error {
	if filter.Has("state") {
		return cmdutil.Usagef("only failed messages can be given back: remove state: from the filter")
	}
	k, err := f.config.Load(r, f.store, "")
	if err != nil {
		return err
	}
	defer k.Close()
	s, err := k.Store(ctx)
	if err != nil {
		return err
	}
	if err := k.Config.FindVirtualHosts(ctx, virtualHostsTimeout); err != nil {
		r.Warnf("%v", err) // the file's own entries still work, and messages of any other broker are refused
	}
	for _, b := range k.Config.Brokers {
		b.Inboxes = nil // one that is gone must not keep messages in the store
	}
	server, err := k.Server(ctx, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	if err := f.confirm(ctx, r, k, s, filter); err != nil {
		return err
	}
	plans, err := server.GiveBackAccepting(ctx, filter, f.acceptRisks, r.AuditAction(f.why))
	if err != nil && len(plans) == 0 {
		return err
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second) // also report after a signal
	defer cancel()
	return errors.Join(err, reportGiveBack(last, r, s, filter, plans))
}

// confirm checks each queue before any gets a message. Over time, the store collects more than a queue with a limit can hold.
func (f *giveBackFlags) confirm(ctx context.Context, r *cmdutil.Runtime, k *app.StoreService, s *failures.Store, filter failures.Filter) error {
	places, err := s.PlacesOf(ctx, filter)
	if err != nil {
		return err
	}
	for _, p := range places {
		b, known := k.Opened(p.Broker)
		if !known { // the give-back reports that
			continue
		}
		checker, err := r.NewChecker(moves.Config{Move: queues.Move{Kind: queues.GiveBack}, Driver: b.Driver, Rules: b.Rules}, f.acceptRisks)
		if err != nil {
			return err
		}
		waiting, err := s.Messages.Count(ctx, filter.Without("broker").Without("place").And("broker", p.Broker).And("place", p.Queue))
		if err != nil {
			return err
		}
		if err := checker.Expect(ctx, p.Queue, int(waiting.N)); err != nil {
			return fmt.Errorf("nothing was returned: %w\nto return only the messages of other queues, give place:QUEUE", err)
		}
	}
	return r.Confirm(ctx, "Return the failed messages to the queues from which the store took them?")
}

// giveBackResult is the result. Waiting messages match the filter; Stored counts all messages.
type giveBackResult struct {
	Type     string                   `json:"type"`
	Returned int64                    `json:"returned"`
	Waiting  failures.Count           `json:"waiting"`
	Stored   map[failures.State]int64 `json:"stored"`
	Plans    []failures.Plan          `json:"plans"`
}

// reportGiveBack asks the store what has stayed, because the plans only know their own messages.
func reportGiveBack(ctx context.Context, r *cmdutil.Runtime, s *failures.Store, filter failures.Filter, plans []failures.Plan) error {
	status, err := s.Status(ctx)
	if err != nil {
		return err
	}
	g := giveBackResult{Type: "give-back", Plans: plans, Stored: status.Books.States}
	ctx, left := unchecked.Collect(ctx)
	if g.Waiting, err = s.Messages.Count(ctx, filter); err != nil {
		return err
	}
	storesession.WarnUnchecked(r, triage.Unchecked(left.Count()))
	for i := range plans {
		g.Returned += plans[i].Fates[failures.Returned]
		warnNotReturned(r, &plans[i])
		if plans[i].LargeHeaders {
			r.Warnf("%s", triage.LargeHeadersWarning)
		}
	}
	if r.JSON() {
		err = r.EmitJSON(g)
	} else {
		fmt.Fprintf(r.Stdout, "returned %s\n", textfmt.Count(int(g.Returned), "message"))
		for _, state := range []failures.State{failures.Waiting, failures.Sent, failures.Retrying, failures.NoNews, failures.Discarded} {
			if n := g.Stored[state]; n > 0 {
				fmt.Fprintf(r.Stdout, "the store still has %s in the state %s\n", textfmt.Count(int(n), "message"), state)
			}
		}
	}
	if g.Waiting != (failures.Count{}) {
		return errors.Join(err, cmdutil.Incomplete(g.advice()))
	}
	return err
}

// advice says what to do about the messages that still wait. Another run cannot return secret ones.
func (g *giveBackResult) advice() string {
	const again = "some messages were not returned: keep the database, and run the same command again"
	secret := queues.Secret.Refusef(sensitive.Refusal)
	var secrets int64
	for i := range g.Plans { // each plan meets the same ones again
		secrets = max(secrets, g.Plans[i].Refused[secret]+g.Plans[i].Skipped[secret])
	}
	switch {
	case secrets == 0:
		return again
	case g.Waiting == failures.Count{N: secrets}:
		return "only messages that match sensitive_keys were not returned, and they never will be: " +
			"discard them with holdfast discard --filter FILTER --why REASON"
	default:
		return again + " for those that do not match sensitive_keys"
	}
}

func warnNotReturned(r *cmdutil.Runtime, p *failures.Plan) {
	for _, reasons := range []map[string]int64{p.Refused, p.Skipped} {
		for _, why := range slices.Sorted(maps.Keys(reasons)) {
			r.Warnf("%s stayed: %s", textfmt.Count(int(reasons[why]), "message"), cmdutil.WordRefusals(why))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(p.Taken)) {
		r.Warnf("%s stayed in plan %d: cancel it with holdfast plan cancel %[2]d", textfmt.Count(int(p.Taken[id]), "message"), id)
	}
	if n := p.InDoubt + p.Repeated; n > 0 {
		r.Warnf("%s may exist twice, because a confirm was lost", textfmt.Count(int(n), "message"))
	}
	if p.Twins > 0 {
		r.Warnf("%s may exist twice, because of an earlier plan, crash or import", textfmt.Count(int(p.Twins), "message"))
	}
	if p.Note != "" {
		r.Warnf("plan %d: %s", p.ID, p.Note)
	}
}
