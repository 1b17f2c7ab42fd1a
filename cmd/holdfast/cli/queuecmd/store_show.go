package queuecmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// show prints what the failure store knows of one queue, or of each consumer group of a topic. The text output adds the
// doctor's report.
func (f *queueFlags) show(ctx context.Context, store *storesession.Session, args []string) error {
	exam := newExamination(store.Runtime)
	found, err := f.find(ctx, store, args[0])
	if err != nil {
		return err
	}
	for i, queue := range found.sources {
		if i > 0 && !store.JSON() {
			store.Printf("")
		}
		detail, err := store.Sources.Get(ctx, queue)
		if err == nil {
			err = showQueueState(store, &detail)
		}
		if err != nil {
			return err
		}
		exam.restraints[queue.Queue] = detail.Restraint()
		if store.JSON() {
			continue
		}
		if err := printStoredReport(ctx, store, queue, exam); err != nil {
			return err
		}
	}
	for _, warning := range found.warnings {
		store.Warnf("%s", warning)
	}
	return nil
}

// showQueueState prints a queue's state, its partitions, and its replicas, which are the consumers that report to
// serve.
func showQueueState(store *storesession.Session, detail *queuestate.Detail) error {
	if store.JSON() {
		return store.EmitJSON(struct {
			storesession.LineType
			queuestate.Detail
		}{LineType: storesession.LineType{Type: "queue"}, Detail: *detail})
	}
	printStatus(store, detail)
	printPartitions(store, detail.Partitions)
	table := render.Table{Headers: []string{"REPLICA", "RELEASE", "STATE", "DONE/MIN", "FAILURES/MIN", "REPORTED"}}
	for _, replica := range detail.Replicas {
		table.AddRow(replica.Host, replica.Release, replica.Label(), queuesession.CountText(replica.RecentDone), queuesession.CountText(replica.RecentFailed), store.Ago(replica.At))
	}
	store.PrintRows(table)
	return nil
}

func printStatus(store *storesession.Session, detail *queuestate.Detail) {
	s := &detail.Status
	store.PrintTitle(fmt.Sprintf("%s on %s: %s", s.Queue, s.Broker, stateText(s)))
	store.Printf("%s.", s.Reason)
	printIncident(store, s)
	store.Printf("messages:     %s", summaryOf(store, s).Counts(store.Now()))
	for _, letters := range s.Unnamed {
		store.Printf("              %s", letters)
	}
	store.Printf("each minute:  %s %s, %s failures", queuesession.CountText(s.DonePerMinute), s.DoneLabel(), queuesession.CountText(s.FailedPerMinute))
	if s.EmptyInSeconds > 0 {
		store.Printf("empty in:     about %s", textfmt.Age(s.EmptyIn()))
	}
	if !s.LastSuccess.IsZero() {
		label := "last success"
		if s.Acknowledged { // Only acknowledgements are known, which prove no success.
			label = s.DoneLabel()
		}
		store.Printf("%s: %s", label, store.Ago(s.LastSuccess))
	}
	if settings := s.Control.Settings(); len(settings) > 0 {
		store.Printf("settings:     %s. %s", strings.Join(settings, ", "), s.Confirmation())
	}
	if detail.PauseWhy != "" {
		store.Printf("why paused:   %s", detail.PauseWhy)
	}
	for _, muted := range s.Control.Muted {
		store.Printf("muted:        %s", muted.Label())
	}
	for _, c := range s.Causes {
		store.Printf("recent error: %s (%s)", c.Name(), textfmt.Amount(c.Count, "attempt"))
	}
	for _, warning := range s.Warnings {
		store.Warnf("%s", warning)
	}
}

// limitOrigins says who has set the longest wait that is normal for a queue.
var limitOrigins = map[queuestate.LimitOrigin]string{
	queuestate.Learnt: " (learnt)", queuestate.SetInFile: " (from the file of serve)", queuestate.SetOnPage: " (set on its page)",
}

func printIncident(store *storesession.Session, s *queuestate.Status) {
	if s.Due && s.Advice != "" {
		store.Printf("advice:       %s", s.Advice)
	}
	if s.TakenBy != "" {
		store.Printf("taken by:     %s", s.TakenBy)
	}
	if until := s.Control.SnoozedUntil; !until.IsZero() {
		store.Printf("snoozed:      until %s", until.UTC().Format(time.RFC3339))
	}
	store.Printf("wait:         %s, with a limit of %s%s", waitText(s.WaitSeconds), waitText(s.MaxWaitSeconds), limitOrigins[s.MaxWaitOrigin])
	if s.Acceptable {
		store.Printf("              if the wait of its last alarm is normal: holdfast queue accept %s", textfmt.ShellOperands(s.Queue))
	}
}

// summaryOf puts serve's counts into the form that is printed for a broker's. Parked has only the messages in the
// failure store.
func summaryOf(store *storesession.Session, s *queuestate.Status) *queuesession.Summary {
	sum := &queuesession.Summary{
		Waiting: s.Backlog, BehindKey: s.BehindKey, Retrying: s.Retrying, Held: s.Held, Postponed: s.Postponed,
		Parked: queuesession.Uncounted, FailedCount: s.FailedCount,
	}
	// If Held is unknown but the total of failed messages is exact, use the held part of that total. This happens if
	// the queue has no hold queue, and on Pub/Sub, which gives no other numbers.
	if s.Held < 0 && !s.FailedAtLeast {
		sum.Held = max(s.HeldAfterLastAttempt(), 0)
	}
	for _, backlog := range store.Snapshot.Backlogs {
		if backlog.Broker == s.Broker && backlog.Queue == s.Queue {
			sum.Parked = max(sum.Parked, 0) + backlog.Waiting // Parked begins as Uncounted, which is negative.
		}
	}
	return sum
}

func printPartitions(store *storesession.Session, all []queuestate.Partition) {
	table := render.Table{Headers: []string{"PARTITION", "WAIT", "WAITING", "BEHIND A KEY", "OFFSET"}}
	for _, p := range all {
		offset := "no commit"
		if p.Offset >= 0 {
			offset = fmt.Sprint(p.Offset)
		}
		table.AddRow(p.Name, waitText(p.WaitSeconds), queuesession.CountText(p.Backlog), behindKeyText(p.BehindKey), offset)
	}
	store.PrintRows(table)
}
