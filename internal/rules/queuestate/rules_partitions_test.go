package queuestate

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

func TestOneSampleOfAPartition_names_what_needs_no_watch(t *testing.T) {
	start := optional.Counted(0)
	for name, c := range map[string]struct {
		members   int64
		partition flow.Partition
		problem   Problem
		says      string
	}{
		"the group died before its first commit": {0, flow.Partition{Backlog: 3}, Unconsumed, "3 messages in partitions without a commit"},
		"its members may have skipped them":      {1, flow.Partition{Backlog: 3}, NoProblem, ""},
		"the group has nothing to read":          {0, flow.Partition{}, NoProblem, ""},
		"an open transaction":                    {1, flow.Partition{Backlog: 3, Blocked: 3, Offset: start, Finished: start}, Standstill, "open transaction"},
		"records that have just come":            {1, flow.Partition{Backlog: 3, Offset: start, Finished: start}, Waiting, "3 messages to finish"},
	} {
		c.partition.Name, c.partition.End = "orders/0", 3
		sample := flow.Sample{
			TakenAt: time.Unix(1_800_000_000, 0), Ready: optional.Counted(c.partition.Backlog), Consumers: optional.Counted(c.members),
			Finished: start, ReadyHasUnsettled: true, Partitions: []flow.Partition{c.partition},
		}
		got := Watched{Watch: flow.Watch{Samples: []flow.Sample{sample}}}.Diagnose()
		if got.Problem != c.problem || !strings.Contains(got.Summary, c.says) || (got.Certainty == Certain) != (c.problem == Unconsumed) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
