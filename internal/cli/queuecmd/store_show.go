package queuecmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func (f *queueFlags) show(ctx context.Context, d *storesession.Session, args []string) error {
	doctor := newExamination(d.Runtime)
	found, err := f.find(ctx, d, args[0])
	if err != nil {
		return err
	}
	for i, in := range found.sources {
		if i > 0 && !d.JSON() {
			d.Printf("")
		}
		if err := showSource(ctx, d, in); err != nil {
			return err
		}
		if d.JSON() {
			continue
		}
		if err := explainStored(ctx, d, in, doctor); err != nil {
			return err
		}
	}
	for _, doubt := range found.doubts {
		d.Warnf("%s", doubt)
	}
	return nil
}

func showSource(ctx context.Context, d *storesession.Session, in incident.Source) error {
	q, err := d.Sources.Get(ctx, in)
	if err != nil {
		return err
	}
	if d.JSON() {
		return d.EmitJSON(struct {
			storesession.LineType
			queuestate.Detail
		}{LineType: storesession.LineType{Type: "queue"}, Detail: q})
	}
	printStatus(d, &q.Status)
	printPartitions(d, q.Partitions)
	table := render.Table{Headers: []string{"REPLICA", "RELEASE", "STATE", "DONE/MIN", "FAILURES/MIN", "REPORTED"}}
	for _, r := range q.Replicas {
		table.AddRow(r.Host, r.Release, r.Label(), queuesession.CountText(r.RecentDone), queuesession.CountText(r.RecentFailed), d.Ago(r.At))
	}
	d.PrintRows(table)
	return nil
}

func printStatus(d *storesession.Session, s *queuestate.Status) {
	d.PrintTitle(fmt.Sprintf("%s on %s: %s", s.Queue, s.Broker, stateText(s)))
	d.Printf("%s.", s.Reason)
	printIncident(d, s)
	d.Printf("messages:     %s", summaryOf(d, s).Counts(d.Now()))
	for _, letters := range s.Unnamed {
		d.Printf("              %s", letters)
	}
	d.Printf("each minute:  %s %s, %s failures", queuesession.CountText(s.DonePerMinute), s.DoneLabel(), queuesession.CountText(s.FailedPerMinute))
	if s.EmptyInSeconds > 0 {
		d.Printf("empty in:     about %s", textfmt.Age(s.EmptyIn()))
	}
	if !s.LastSuccess.IsZero() {
		label := "last success"
		if s.Acknowledged {
			label = s.DoneLabel()
		}
		d.Printf("%s: %s", label, d.Ago(s.LastSuccess))
	}
	if settings := s.Control.Settings(); len(settings) > 0 {
		d.Printf("settings:     %s. %s", strings.Join(settings, ", "), s.Confirmation())
	}
	for _, muted := range s.Control.Muted {
		d.Printf("muted:        %s", muted.Label())
	}
	for _, c := range s.Causes {
		d.Printf("recent error: %s (%s)", c.Name(), textfmt.Amount(c.Count, "attempt"))
	}
	for _, warning := range s.Warnings {
		d.Warnf("%s", warning)
	}
}

var limitOrigins = map[queuestate.LimitOrigin]string{
	queuestate.Learnt: " (learnt)", queuestate.SetInFile: " (from the file of serve)", queuestate.SetOnPage: " (set on its page)",
}

func printIncident(d *storesession.Session, s *queuestate.Status) {
	if s.Due && s.Advice != "" {
		d.Printf("advice:       %s", s.Advice)
	}
	if s.TakenBy != "" {
		d.Printf("taken by:     %s", s.TakenBy)
	}
	if until := s.Control.SnoozedUntil; !until.IsZero() {
		d.Printf("snoozed:      until %s", until.UTC().Format(time.RFC3339))
	}
	d.Printf("wait:         %s, with a limit of %s%s", knownWait(s.WaitSeconds), knownWait(s.MaxWaitSeconds), limitOrigins[s.MaxWaitOrigin])
	if s.Acceptable {
		d.Printf("              if the wait of its last alarm is normal: holdfast queue accept %s", textfmt.ShellOperands(s.Queue))
	}
}

// summaryOf goes by serve's numbers. Only its store's part of the parked messages is known.
func summaryOf(d *storesession.Session, s *queuestate.Status) *queuesession.Summary {
	sum := &queuesession.Summary{
		Waiting: s.Backlog, Retrying: s.Retrying, Held: s.Held, Postponed: s.Postponed, Parked: queuesession.Uncounted, FailedCount: s.FailedCount,
	}
	if s.Held < 0 && !s.FailedAtLeast { // it has no hold, or Pub/Sub gives no other numbers
		sum.Held = max(s.HeldAfterLastAttempt(), 0)
	}
	for _, b := range d.Snapshot.Backlogs {
		if b.Broker == s.Broker && b.Queue == s.Queue {
			sum.Parked = max(sum.Parked, 0) + b.Waiting
		}
	}
	return sum
}

func printPartitions(d *storesession.Session, all []queuestate.Partition) {
	table := render.Table{Headers: []string{"PARTITION", "WAIT", "WAITING", "OFFSET"}}
	for _, p := range all {
		offset := "no commit"
		if p.Offset >= 0 {
			offset = fmt.Sprint(p.Offset)
		}
		table.AddRow(p.Name, knownWait(p.WaitSeconds), queuesession.CountText(p.Backlog), offset)
	}
	d.PrintRows(table)
}
