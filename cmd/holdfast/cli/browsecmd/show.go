package browsecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/searchcmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// showFlags are the flags of holdfast show.
type showFlags struct {
	queueFlags queuesession.Flags
	onlyBody   bool
}

// NewShow returns the command holdfast show.
func NewShow(r *cmdutil.Runtime) *cobra.Command {
	var f showFlags
	cmd := &cobra.Command{
		Use:   "show NUMBER | ID | Q ID",
		Short: "Show everything about one message, from the failure store or from the queue Q",
		Long: "Show prints the error and the body of one message, and then all else that is known. NUMBER is its number\n" +
			"in the failure store. ID is its id, the first 8 characters of that, its message id, or its position\n" +
			"as '#1'. Without Q, show needs no broker.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return nil
			}
			return queuesession.QueueAndID(cmd, args)
		},
		RunE: func(cmd *cobra.Command, operands []string) error { return show(cmd, r, &f, operands) },
	}
	f.queueFlags.Add(cmd)
	cmd.Flags().BoolVar(&f.onlyBody, "body", false, "write only the body: the exact bytes, or escaped text on a terminal; a console leaves out hidden values")
	return cmd
}

// show runs holdfast show.
func show(cmd *cobra.Command, r *cmdutil.Runtime, f *showFlags, operands []string) (err error) {
	ctx := cmd.Context()
	id := operands[len(operands)-1]

	// An id without a queue means the failure store. The exception is a position, such as #1, in the queue of --from.
	var typedQueue string
	if len(operands) > 1 {
		typedQueue = operands[0]
	} else if f.queueFlags.From == "" || !queuesession.IsPosition(id) {
		return showFromStore(cmd, r, f, id)
	}

	// Resolve the name to a work queue, the source.
	session, err := queuesession.Open(ctx, r, &f.queueFlags, queuesession.Options{ScansOnce: true})
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	if err := session.Resolve(ctx, queuesession.ForReadingOne, []string{typedQueue}); err != nil {
		return err
	}
	source := session.Queues.Named.OnlySource()

	// Print the message from the first of the source's failure queues that has it.
	var showErr error
	hasSearched := false
	err = session.Reader.BrowseEach(ctx, source, func(queue queuesession.Browsable) (done bool, err error) {
		hasSearched = true
		showErr = showFromQueue(ctx, session, f, queue.Place, id)
		tryNextQueue := cmdutil.IsAny(showErr, triage.ErrNotFound, failures.ErrNotFound)
		return !tryNextQueue, nil
	})
	if err == nil && !hasSearched { // All queues are empty, but a store also keeps replayed messages.
		return showFromQueue(ctx, session, f, session.Queues.PlaceOf(source), id)
	}
	return cmp.Or(err, showErr)
}

// showFromStore prints the message of the failure store that has this number or id.
func showFromStore(cmd *cobra.Command, r *cmdutil.Runtime, f *showFlags, id string) error {
	run := f.queueFlags.Store.RunE(r, func(ctx context.Context, store *storesession.Session, _ []string) error {
		return searchcmd.Show(ctx, store, id, f.onlyBody)
	})
	operands := []string{id}
	err := run(cmd, operands)
	if errors.Is(err, storesession.ErrNotConfigured) {
		return fmt.Errorf("%w\nwithout a store, %w", err, queuesession.QueueAndID(cmd, operands))
	}
	return err
}

// showFromQueue prints a message of one failure queue. If a store has taken that queue's messages, it looks there.
func showFromQueue(ctx context.Context, session *queuesession.Session, f *showFlags, place triage.Place, id string) error {
	r := session.Runtime
	if stored := session.Broker.StoredPlace(place.Queue); stored != nil {
		return searchcmd.ShowFrom(ctx, session.Broker.Store, stored, place, id, f.onlyBody)
	}
	m, err := triage.Find(ctx, session.Broker, place, id)
	if err != nil {
		return err
	}
	if f.onlyBody {
		return r.WriteBody(r.Hiding().ForBody(m).Message.Body)
	}
	inHold := place.Queue == session.Broker.HoldPlace(triage.Source(m))
	return printWholeMessage(r, m, inHold)
}

// printWholeMessage prints everything about m, and starts with its error and its body. inHold is as in [stateOf].
func printWholeMessage(r *cmdutil.Runtime, m *broker.Stored, inHold bool) error {
	all := triage.Detail{Headers: true, Body: true, Text: true}
	e := queuesession.EntryOf(r, m, all)
	if r.JSON() {
		return r.EmitJSON(e)
	}
	title := render.ErrorTitle(r.Hiding().Line(m))
	fmt.Fprintln(r.Stdout, r.Heading(title))
	details := render.Details{W: r.Stdout}
	details.Opening(e, title, stateOf(m, e, inHold), all, r.Now())
	details.Field("position", fmt.Sprintf("#%d in %s", e.Position, e.Queue))
	details.Failure(e, r.Now())
	details.OtherHeaders(r.Hiding().Stored(m).Message, e)
	return nil
}
