package browsecmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/triage"
)

// sampleReader fills the sample, the messages that holdfast try sends to a service. They come from an export, from the
// failure store, or from the failure queues of a named queue.
//
// A message's position counts from 0, and the store's numbers count from 1. So a stored message's position is its
// number minus one.
type sampleReader struct {
	*cmdutil.Runtime
	flags    *tryFlags
	sample   *trySample
	coverage *queuesession.Coverage // what could not be read; the session's own, once there is one
	broker   *queuesession.Broker   // nil unless the messages come from queues
}

// read fills the sample from wherever the flags and operands say. It may return [errSampleFull], which is no failure.
func (s *sampleReader) read(ctx context.Context, operands []string) error {
	if s.flags.file != "" {
		return s.readFile(ctx, operands)
	}
	inStore, typed, err := s.flags.selector.ChooseStore(ctx, s.Runtime, &s.flags.queueFlags, operands)
	if err != nil {
		return err
	}
	if inStore != nil {
		defer inStore.Store.Close()
		return s.readStore(ctx, inStore.Store, inStore.Filter)
	}
	namesNothing := len(typed) == 0 && s.flags.queueFlags.From == ""
	if len(typed) > 1 || namesNothing {
		return cmdutil.Usagef("which messages? Name one queue, give a filter for the failure store such as group:5b0c, or give the --file of an export")
	}
	return s.readQueues(ctx, strings.Join(typed, "")) // The one name, or "" if there is only --from.
}

func (s *sampleReader) readFile(ctx context.Context, operands []string) error {
	typed, err := s.flags.selector.SplitOperands(operands)
	if err != nil {
		return err
	}
	if len(typed) > 0 {
		return cmdutil.Usagef("--file takes no queue or number: to select some of its messages, give --filter or --id")
	}
	return s.scan(ctx, exportFile{s.flags.file, s.Formats}, triage.Place{Queue: s.flags.file}, exportDepth)
}

func (s *sampleReader) readStore(ctx context.Context, store *storesession.Session, filter failures.Filter) error {
	numbers, unchecked, err := store.SelectNumbers(ctx, filter, s.sample.searchLimit())
	if err != nil {
		return err
	}
	s.coverage.Incomplete = unchecked.Count > 0
	for _, number := range numbers {
		load := func() (*broker.Stored, error) { return s.loadOriginal(ctx, store, number) }
		if err := s.sample.add(int(number)-1, load); err != nil {
			return err
		}
	}
	return nil
}

// readQueues reads the failure queues of the typed name. With --from, that name may be empty.
func (s *sampleReader) readQueues(ctx context.Context, typed string) (err error) {
	session, err := queuesession.Open(ctx, s.Runtime, &s.flags.queueFlags, queuesession.Options{ScansOnce: true})
	if err != nil {
		return err
	}
	defer session.Close(ctx, &err)
	if err := session.Resolve(ctx, queuesession.ForReadingOne, []string{typed}); err != nil {
		return err
	}
	s.coverage = session.Coverage
	s.broker = session.Broker
	err = session.Reader.BrowseEach(ctx, session.Queues.Named.OnlySource(), func(queue queuesession.Browsable) (done bool, err error) {
		queue.PrintHeading(s.Runtime)
		err = s.scan(ctx, session.Broker, queue.Place, triage.WindowOf(queue.Depth))
		return s.sample.hasMore, err
	})
	for _, gap := range session.Reader.NotBrowsed(ctx, len(s.sample.messages)) {
		s.Notef("not read: %s", gap)
	}
	return err
}

// scan adds the selected messages of one queue, or of a file. window is as in [triage.ListOptions].
func (s *sampleReader) scan(ctx context.Context, from broker.Sifter, place triage.Place, window int) error {
	selection, err := s.flags.selector.Selection()
	if err != nil {
		return err
	}
	options := triage.ListOptions{Select: selection, Limit: s.sample.searchLimit(), Window: window, Ambiguous: true}
	outcome, err := triage.List(ctx, from, place, options, func(m *broker.Stored) error {
		err := s.sample.add(m.Position, func() (*broker.Stored, error) {
			if s.differsFromOriginal(place, m) {
				return s.loadOriginal(ctx, s.broker.Store, int64(m.Position)+1)
			}
			return m, nil
		})
		if errors.Is(err, errSampleFull) { // The scan's own limit ends it after this message.
			return nil
		}
		return err
	})
	s.coverage.RecordScan(place.Queue, outcome).Print(s.Runtime)
	if outcome.Unchecked.Count > 0 {
		s.coverage.Incomplete = true
	}
	return err
}

// differsFromOriginal reports whether m has come from the store, and may not be what a replay would send. A web console
// may have masked some of its values, or m may be an edited copy that has failed again.
func (s *sampleReader) differsFromOriginal(place triage.Place, m *broker.Stored) bool {
	if storebackend.IsMasked(m) {
		return true
	}
	isStored := s.broker != nil && s.broker.StoredPlace(place.Queue) != nil
	return isStored && m.Message.Headers[broker.HeaderEdited] != nil
}

// loadOriginal returns a stored message without masks or edits. A console reveals masked values only with --why, and
// records that in the audit log.
func (s *sampleReader) loadOriginal(ctx context.Context, store *storesession.Session, number int64) (*broker.Stored, error) {
	return store.Payloads.Original(ctx, number, strings.TrimSpace(s.flags.queueFlags.Why))
}

// exportFile is a file of holdfast export. It implements [broker.Sifter], so that the same flags select the
// same messages as in a queue.
type exportFile struct {
	path    string
	formats *formats.Formats
}

// exportDepth is more messages than a file has, so that a scan reads it to its end.
const exportDepth = 1 << 30

func (exportFile) Traits() broker.Traits                         { return broker.Traits{} }
func (exportFile) Tools() broker.Tools                           { return broker.Tools{} }
func (exportFile) ParkedPlace(string) (name string, shared bool) { return "", false }
func (exportFile) HoldPlace(string) string                       { return "" }
func (exportFile) Drained(context.Context, string) (bool, error) { return false, nil }

func (exportFile) OpenCopyPublisher(context.Context) (broker.CopyPublisher, error) {
	return nil, broker.ErrUnsupported
}

func (exportFile) Depth(context.Context, string) (broker.Depth, error) {
	return broker.Depth{Messages: exportDepth, ReadCost: readcost.Log}, nil
}

func (f exportFile) Sift(
	ctx context.Context, _ string, _ broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (sum broker.Sifted, err error) {
	file, err := os.Open(f.path)
	if err != nil {
		return sum, cmdutil.AsUsage(err)
	}
	defer func() { _ = file.Close() }() // It was only read.
	err = triage.ReadExport(file, func(m *broker.Stored) error {
		sum.Seen++
		sum.Kept++
		m.Message.Formats = f.formats
		action, err := pick(ctx, m)
		if err == nil && action.Verb == broker.VerbStop {
			return queuesession.ErrStopScan
		}
		return err
	})
	if err == nil || errors.Is(err, queuesession.ErrStopScan) {
		return sum, nil
	}
	return sum, cmdutil.AsUsage(fmt.Errorf("%s: %w", f.path, err))
}
