package kafka

// Kafka does not say whether a consumer is stuck. It shows only the committed offsets and the members of a group. This
// file watches both for a while, and decides when a partition has stalled. holdfast park uses it to choose
// the record that it offers to park.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// commitAge is two of Kafka's default commit intervals. A younger record may only wait for the next commit.
	commitAge = 10 * time.Second

	// stallAge is the default of max.poll.interval.ms. A healthy consumer may take that long for one batch.
	stallAge = 5 * time.Minute

	// groupPollInterval is short, so that a member which crashes at once is still seen.
	groupPollInterval = 250 * time.Millisecond
)

// partitionHead is the first record of a partition that a group has not settled.
type partitionHead struct {
	partitionID
	offset int64
	age    time.Duration // 0 if the record has no timestamp
	key    string

	wasPassedOver bool // before the watch; see [ledger.passesOver]
}

func (r waitingRecord) asHead() partitionHead {
	head := partitionHead{partitionID: partitionID{r.Topic, r.Partition}, offset: r.Offset, key: string(r.Key)}
	head.wasPassedOver = r.log.ledger.passesOver(head)
	if r.Timestamp.UnixMilli() > 0 {
		head.age = max(time.Since(r.Timestamp), 0)
	}
	return head
}

// passesOver reports whether the ledger has head as waiting, and no member has it.
func (l ledger) passesOver(head partitionHead) bool {
	o, isOpen := l.find(head.offset)
	return isOpen && o.deliveries == 0 || l.inTail([]byte(head.key), head.offset)
}

// isPast reports whether the group has settled head, or has gone on and left it for later. A blocked key keeps the
// committed offset from showing either.
func (l ledger) isPast(head partitionHead) bool {
	if l.passesOver(head) {
		return !head.wasPassedOver
	}
	return l.settled(head.offset)
}

// groupWatch records what one group does while it is watched.
type groupWatch struct {
	group    string
	members  groupMembers    // as of the last poll
	standing []partitionHead // the heads that the group has not committed past since the watch began

	sawMembers   bool
	left, joined int // members
	took         time.Duration
	err          error // why the watch ended early
}

func newGroupWatch(group string, members groupMembers, heads []partitionHead) *groupWatch {
	return &groupWatch{group: group, members: members, standing: slices.Clone(heads), sawMembers: len(members) > 0}
}

// watchGroup polls a group until it has committed all its heads, or for limit.
func (c *cluster) watchGroup(ctx context.Context, limit time.Duration, w *groupWatch) {
	began := time.Now()
	for !w.isOver() && time.Since(began) < limit {
		wait.Sleep(ctx, groupPollInterval)
		if w.err = ctx.Err(); w.err == nil {
			w.err = w.poll(ctx, c)
		}
		w.took = time.Since(began)
	}
}

func (w *groupWatch) isOver() bool { return w.err != nil || len(w.standing) == 0 }

func (w *groupWatch) poll(ctx context.Context, c *cluster) error {
	group, offsetsErr := c.groupLedgers(ctx, w.group)
	members, membersErr := c.describeMembers(ctx, w.group)
	if err := cmp.Or(offsetsErr, membersErr); err != nil {
		return err
	}
	w.left += w.members.countMissingFrom(members)
	w.joined += members.countMissingFrom(w.members)
	w.sawMembers = w.sawMembers || len(members) > 0
	w.members = members
	w.standing = slices.DeleteFunc(w.standing, func(head partitionHead) bool {
		return group.ledger(head.topic, head.index).isPast(head)
	})
	return nil
}

// stands reports whether the group has not got past the head of a partition.
func (w *groupWatch) stands(id partitionID) bool {
	return slices.ContainsFunc(w.standing, func(head partitionHead) bool { return head.partitionID == id })
}

// hasStalled reports whether the group has had members, and a head has waited for longer than a healthy batch can take.
func (w *groupWatch) hasStalled(head partitionHead) bool {
	return w.sawMembers && head.age+w.took > stallAge
}

// sawRejoin reports whether members have both left and joined. They do so after a crash, and after a batch that
// outlasts max.poll.interval.ms. Kafka does not say which it was.
func (w *groupWatch) sawRejoin() bool { return w.left > 0 && w.joined > 0 }
