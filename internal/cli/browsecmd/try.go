package browsecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/consumecmd"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	defaultTryLimit = 20

	// maxTryBytes bounds the sample. It is read before the first call, so that a slow service or a breakpoint keeps no
	// message unacknowledged.
	maxTryBytes = 256 << 20

	// These stand for the structures around the bytes of a message, and of each header.
	tryOverhead       = 2 << 10
	tryHeaderOverhead = 64
)

var errSampleFull = errors.New("the sample is full")

// trySample collects the messages of holdfast try.
type trySample struct {
	*cmdutil.Runtime
	where    queuesession.Flags
	coverage *queuesession.Coverage
	broker   *queuesession.Broker // nil unless the messages come from queues
	selector queuesession.Selector
	file     string
	fields   cmdutil.PatchFlags
	changes  patch.Patch
	misfits  int // messages that the changes do not fit
	secrets  int // messages that are never sent again

	messages []*broker.Stored
	bytes    int
	more     bool // others match beyond the limit
}

// NewTry returns the command holdfast try.
func NewTry(r *cmdutil.Runtime) *cobra.Command {
	s := &trySample{Runtime: r, coverage: &queuesession.Coverage{}}
	cmd := &cobra.Command{
		Use:   "try [Q] [FILTER] (--http URL | --exec CMD)",
		Short: "Send failed messages to your local service, and see whether a fix works",
		Example: "  holdfast try group:5b0c --http http://localhost:8080/orders\n  holdfast try orders --exec 'python3 worker.py' --worker --limit 100\n" +
			"  holdfast try --file orders.jsonl --exec ./handle-order",
	}
	s.where.AddWithDiscovery(cmd)
	s.selector.OnlyReads = true
	s.selector.Add(cmd, defaultTryLimit, "try the oldest `N` messages; 0 tries all")
	s.selector.TrackIDs()
	cmdutil.AddWhy(cmd, &s.where.Why)
	cmd.Long = "Try sends each selected message once to an endpoint, a command or a worker, as consume does. It reports\n" +
		"how many succeed, and the errors that remain. The messages stay where they are. Your service really\n" +
		"processes them, so give it a test database. With --set and the like, it gets edited copies.\n\n" +
		"Name a queue, a filter such as group:5b0c, numbers of stored messages, or the --file of an export.\n" +
		"Through a console, messages with hidden values need --why, and the audit log records each of them."
	cmd.Flags().StringVar(&s.file, "file", "", "take the messages from this `FILE` of holdfast export")
	cmd.MarkFlagsMutuallyExclusive("file", "from")
	s.fields.Add(cmd)
	target := consumecmd.AddServiceFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if s.changes, err = s.fields.Parse(); err != nil {
			return err
		}
		return s.run(cmd.Context(), target, func() error {
			if s.file != "" {
				return s.readFile(cmd.Context(), args)
			}
			return s.readOperands(cmd.Context(), args)
		})
	}
	return cmd
}

// run looks for the service first, so that nothing is browsed or revealed in vain.
func (s *trySample) run(ctx context.Context, target consumecmd.ServiceFlags, read func() error) error {
	if u, err := address.Parse(target.URL()); err == nil && u.Host != "" && !address.Loopback(u.Hostname()) {
		s.Warnf("%s is not localhost. If it is a live service, it processes these messages now, and again after a replay", u.Hostname())
		if err := s.Confirm(ctx, "Send them there?"); err != nil {
			return err
		}
	}
	s.Stderr = &lockedWriter{w: s.Stderr} // a worker's output arrives at any time
	service, err := target.Start(ctx, s.Runtime)
	if err != nil {
		return err
	}
	stop := sync.OnceFunc(service.Stop)
	defer stop()
	if err := read(); err != nil && !errors.Is(err, errSampleFull) {
		return err
	}
	if len(s.messages) == 0 {
		return cmp.Or(s.checkLeftOut(), cmdutil.Incomplete("nothing was tried: no matching message was found"))
	}
	report := tryEach(ctx, s.Runtime, service, s.messages)
	report.Selected += s.misfits + s.secrets
	report.NotTried += s.misfits + s.secrets
	report.More = s.more
	stop()
	if !s.more {
		s.selector.Limit = 0 // so each id should have been found
	}
	return errors.Join(report.print(s.Runtime), s.checkLeftOut(), s.selector.CheckAllFound(), s.coverage.CheckComplete())
}

// add calls load only for a message that will be tried, because it may reveal hidden values.
func (s *trySample) add(position int, load func() (*broker.Stored, error)) error {
	if s.selector.Limit > 0 && len(s.messages)+s.misfits+s.secrets == s.selector.Limit {
		s.more = true
		return errSampleFull
	}
	m, err := load()
	if err != nil {
		return err
	}
	if s.Hiding().MayBeSecret(m) {
		s.secrets++
		return nil
	}
	m, fits := s.edited(position, m)
	if !fits {
		return nil
	}
	s.bytes += len(m.Message.Body) + len(envelope.Append(nil, m)) + tryOverhead + len(m.Message.Headers)*tryHeaderOverhead
	if s.bytes > maxTryBytes && len(s.messages) > 0 {
		return cmdutil.Usagef("nothing was tried: these messages need more than %d MiB, so give --limit %d", maxTryBytes>>20, len(s.messages))
	}
	kept := *m
	kept.Message = new(*m.Message)
	kept.Message.Body = slices.Clone(m.Message.Body) // a driver may use its buffer again
	kept.Position = position
	s.messages = append(s.messages, &kept)
	return nil
}

// edited applies the changes, and says of the first few messages why they do not fit.
func (s *trySample) edited(position int, m *broker.Stored) (_ *broker.Stored, fits bool) {
	if len(s.changes) == 0 {
		return m, true
	}
	edited, err := s.changes.Apply(m, s.Hiding().Rules)
	if err != nil {
		s.misfits++
		if s.misfits <= failures.Samples {
			s.Warnf("#%d is not tried: %v", position+1, err)
		}
	}
	return edited, err == nil
}

func (s *trySample) checkLeftOut() error {
	var reasons []string
	if s.misfits > 0 {
		reasons = append(reasons, "the changes do not fit "+textfmt.Count(s.misfits, "message"))
	}
	if s.secrets > 0 {
		reasons = append(reasons, "left out "+textfmt.Count(s.secrets, "message")+": what may match sensitive_keys is never sent again")
	}
	if reasons == nil {
		return nil
	}
	return cmdutil.Incomplete(strings.Join(reasons, "; "))
}

// lookAhead is the limit of a search that also tells whether there are more.
func (s *trySample) lookAhead() int {
	if s.selector.Limit == 0 {
		return 0
	}
	return s.selector.Limit - len(s.messages) - s.misfits - s.secrets + 1
}

func (s *trySample) readStore(ctx context.Context, d *storesession.Session, f failures.Filter) error {
	numbers, left, err := d.SelectNumbers(ctx, f, s.lookAhead())
	s.coverage.Incomplete = left.Count > 0
	for i := 0; err == nil && i < len(numbers); i++ {
		err = s.add(int(numbers[i])-1, func() (*broker.Stored, error) {
			return d.Payloads.Original(ctx, numbers[i], strings.TrimSpace(s.where.Why))
		})
	}
	return err
}

// readOperands takes the sample from the failure store, or from the queue that the operands name.
func (s *trySample) readOperands(ctx context.Context, operands []string) error {
	inStore, queues, err := s.selector.ChooseStore(ctx, s.Runtime, &s.where, operands)
	if err != nil {
		return err
	}
	if inStore != nil {
		defer inStore.Store.Close()
		return s.readStore(ctx, inStore.Store, inStore.Filter)
	}
	if len(queues) > 1 || len(queues) == 0 && s.where.From == "" {
		return cmdutil.Usagef("which messages? Name one queue, give a filter for the failure store such as group:5b0c, or give the --file of an export")
	}
	return withSource(ctx, s.Runtime, &s.where, strings.Join(queues, ""), func(session *queuesession.Session, source string) error {
		s.coverage = session.Coverage
		s.broker = session.Broker
		err := session.Reader.BrowseEach(ctx, source, func(queue queuesession.Browsable) (bool, error) {
			queue.PrintHeading(s.Runtime)
			err := s.scan(ctx, session.Broker, queue.Place, triage.WindowOf(queue.Depth))
			return s.more, err
		})
		for _, gap := range session.Reader.NotBrowsed(ctx, len(s.messages)) {
			s.Notef("not read: %s", gap)
		}
		return err
	})
}

func (s *trySample) scan(ctx context.Context, from broker.Sifter, p triage.Place, window int) error {
	selection, err := s.selector.Selection()
	if err != nil {
		return err
	}
	options := triage.ListOptions{Select: selection, Limit: s.lookAhead(), Window: window, Ambiguous: true}
	outcome, err := triage.List(ctx, from, p, options, func(m *broker.Stored) error {
		err := s.add(m.Position, func() (*broker.Stored, error) {
			if !storebackend.IsMasked(m) && !s.isStoredEdit(p, m) {
				return m, nil
			}
			return s.broker.Store.Payloads.Original(ctx, int64(m.Position)+1, strings.TrimSpace(s.where.Why))
		})
		if errors.Is(err, errSampleFull) { // the limit ends the scan
			return nil
		}
		return err
	})
	s.coverage.RecordScan(p.Queue, outcome).Print(s.Runtime)
	s.coverage.Incomplete = s.coverage.Incomplete || outcome.Unchecked.Count > 0
	return err
}

// isStoredEdit reports whether the store may have the original of m, which a replay would send.
func (s *trySample) isStoredEdit(p triage.Place, m *broker.Stored) bool {
	return s.file == "" && s.broker.StoredPlace(p.Queue) != nil && m.Message.Headers[broker.HeaderEdited] != nil
}

func (s *trySample) readFile(ctx context.Context, args []string) error {
	queues, err := s.selector.SplitOperands(args)
	if err != nil {
		return err
	}
	if len(queues) > 0 {
		return cmdutil.Usagef("--file takes no queue or number: to select some of its messages, give --filter or --id")
	}
	return s.scan(ctx, exportFile(s.file), triage.Place{Queue: s.file}, exportWindow)
}

// exportWindow is more messages than a file has.
const exportWindow = 1 << 30

// ExportFile is browsed like a queue, so that the same flags select the same messages.
type exportFile string

func (exportFile) Depth(context.Context, string) (broker.Depth, error) {
	return broker.Depth{Messages: exportWindow}, nil
}

func (path exportFile) Sift(
	ctx context.Context, _ string, _ broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (sum broker.Sifted, err error) {
	file, err := os.Open(string(path))
	if err != nil {
		return sum, cmdutil.AsUsage(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	err = triage.ReadExport(file, func(m *broker.Stored) error {
		sum.Seen++
		sum.Kept++
		a, err := pick(ctx, m)
		if err == nil && a.Verb == broker.VerbStop {
			return queuesession.ErrStopScan
		}
		return err
	})
	if err == nil || errors.Is(err, queuesession.ErrStopScan) {
		return sum, nil
	}
	return sum, cmdutil.AsUsage(fmt.Errorf("%s: %w", path, err))
}
