package kafka

// This part of a survey finds stuck partitions. A partition's head is the first record that its group has not settled.
// A head that is old although the group has members is late. The survey watches late heads for a few seconds, and
// reports those that the group does not commit past as stuck, or as only standing if they are younger than stallAge.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

const (
	// surveyWatchTime is how long the heads are watched: a little more than the default of auto.commit.interval.ms.
	surveyWatchTime = 6 * time.Second

	// surveyTimeReserve is what the watch leaves of the caller's time, so that the rest of the survey is not lost.
	surveyTimeReserve = 1500 * time.Millisecond
)

var errNoTimeToWatch = errors.New("there was no time to watch the offsets")

// examineHeads reads the head of each partition, notes the age of the oldest in s.Oldest, and collects the late ones.
func (s *queueSurvey) examineHeads(ctx context.Context, logs []*partitionLog) error {
	for _, p := range logs {
		// p.gone, the offsets that headOf skips, also has the records that members are working on. A head may be one of
		// those, so skip only the offsets below the lowest that is unsettled in the group's ledger, its record of
		// progress.
		unsettled := *p
		unsettled.gone = offsetSet{{0, s.group.ledger(p.topic, p.partition).lowest()}}
		head, err := s.broker.logs.headOf(ctx, &unsettled)
		if err != nil {
			return err
		}
		if s.isLate(head) {
			s.late = append(s.late, head)
			if !s.hasCommitIn(head.partitionID) {
				continue // the members may have started after this record, so its age says nothing
			}
		}
		if s.OtherClient && head.age > s.Oldest {
			s.Next = s.describeHead(head) // the oldest head, for people
		}
		s.Oldest = max(s.Oldest, head.age)
	}
	return nil
}

// headOf returns the first record of logs whose offset is not in partitionLog.gone, or zero.
func (l logReader) headOf(ctx context.Context, logs ...*partitionLog) (head partitionHead, err error) {
	// Take only the iterator's first result: returning false ends it.
	l.waitingIn(ctx, logs...)(func(r waitingRecord, failed error) bool {
		if err = failed; err == nil {
			head = r.asHead()
		}
		return false
	})
	return head, err
}

// isLate reports whether the group has members, and head is old enough to be watched: older than a healthy batch can
// take (stallAge). If they use another client than Holdfast, which may never give up on a record, it is enough that a
// commit is overdue (commitAge).
func (s *queueSurvey) isLate(head partitionHead) bool {
	limit := stallAge
	if s.OtherClient {
		limit = commitAge
	}
	return s.Consumers > 0 && head.age > limit
}

func (s *queueSurvey) hasCommitIn(id partitionID) bool {
	_, committed := s.group.commits.Lookup(id.topic, id.index)
	return committed
}

// watchLateQueues watches the groups that have late records, all at once, and adds what it sees to their surveys.
func (b *Broker) watchLateQueues(ctx context.Context, surveys []*queueSurvey) {
	if deadline, has := ctx.Deadline(); has {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-surveyTimeReserve))
		defer cancel()
	}
	late := slices.DeleteFunc(slices.Clone(surveys), func(s *queueSurvey) bool { return len(s.late) == 0 })
	watches := make([]*groupWatch, len(late))
	for i, s := range late {
		slices.SortStableFunc(s.late, func(a, b partitionHead) int { return cmp.Compare(b.age, a.age) })
		watches[i] = newGroupWatch(s.group.group, s.members, s.late)
	}
	b.cluster.watchGroups(ctx, surveyWatchTime, watches...)
	for i, w := range watches {
		if w.err != nil && ctx.Err() != nil {
			w.err = whyTimeRanOut(w)
		}
		late[i].reportWatch(w)
	}
}

// whyTimeRanOut tells a broker that has fallen silent from a watch that began too late.
func whyTimeRanOut(w *groupWatch) error {
	const longestUsualAnswer = 2 * time.Second
	if silence := w.took - w.answered; silence > longestUsualAnswer {
		return fmt.Errorf("the broker stopped answering during the watch, and was silent for %v", silence.Round(time.Second))
	}
	return errNoTimeToWatch
}

// reportWatch notes how many members left and joined during the watch. It sorts the heads that the group has not
// committed past (w.standing) into stuck, standing and, where the partition has no commit, unknown.
func (s *queueSurvey) reportWatch(w *groupWatch) {
	s.Watched = w.took
	s.Left = w.left
	s.Joined = w.joined
	if !s.known("stuck partitions", w.err) {
		s.Unwatched = true
		return
	}
	var uncommitted []partitionHead
	for _, head := range w.standing {
		switch {
		case !s.hasCommitIn(head.partitionID):
			uncommitted = append(uncommitted, head)
		case w.hasStalled(head):
			s.Stuck = append(s.Stuck, s.describeHead(head)+s.describeOwner(head.partitionID))
		default:
			s.Standing = append(s.Standing, s.describeHead(head))
		}
	}
	if len(uncommitted) > 0 {
		s.Unknown = append(s.Unknown, fmt.Sprintf("whether old records wait in %s: the group has no offset there, and may have started at the latest record. "+
			"Or it does not finish its first batch: %s. To watch longer: holdfast park --dry-run --observe 2m %s",
			textfmt.Count(len(uncommitted), "partition"), s.describeHead(uncommitted[0]), textfmt.ShellOperands(s.Queue)))
	}
}

func (s *queueSurvey) describeHead(head partitionHead) string {
	name := s.namePartition(head.partitionID)
	if !s.hasCommitIn(head.partitionID) {
		return fmt.Sprintf("%s has no commit, and its first record, at offset %d, is %s old", name, head.offset, textfmt.Age(head.age))
	}
	return fmt.Sprintf("%s stays at offset %d, whose record is %s old", name, head.offset, textfmt.Age(head.age))
}

func (s *queueSurvey) describeOwner(id partitionID) string {
	if owner := s.members.ownerOf(id); owner != "" {
		return "; its owner is " + owner
	}
	return ""
}

// namePartition names a partition for people. It leaves out the topic if that is the one in the queue's name.
func (s *queueSurvey) namePartition(id partitionID) string {
	if id.topic != s.group.topic {
		return fmt.Sprintf("partition %d of topic %s", id.index, id.topic)
	}
	return fmt.Sprintf("partition %d", id.index)
}
