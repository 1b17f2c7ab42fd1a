package kafka

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

func TestDescribeAssignment_compares_it_with_the_subscriptions(t *testing.T) {
	member := func(name, topic string, partitionsOfUsers ...int32) memberInfo {
		return memberInfo{client: clientName{name, "h"}, topics: []string{topic}, assigned: map[string][]int32{"users": partitionsOfUsers}}
	}
	const differ = "one to orders, and another to users"
	for name, c := range map[string]struct {
		members       groupMembers
		isRebalancing bool
		clients       int
		want          []string // one for each line
	}{
		"a stranger has them":      {groupMembers{member("a", "users"), member("b", "orders", 0, 1)}, false, 1, []string{`does not subscribe to that topic, such as "b"`, differ}},
		"nobody has them":          {groupMembers{member("a", "users"), member("b", "orders")}, false, 1, []string{"2 partitions of topic users to no member", differ}},
		"a new partition":          {groupMembers{member("a", "users", 0)}, false, 1, []string{"1 partition of topic users to no member", "new partitions"}},
		"two services that get on": {groupMembers{member("a", "users", 0, 1), member("b", "orders")}, false, 1, nil},
		"a spare member":           {groupMembers{member("a", "users", 0, 1), member("b", "users")}, false, 2, []string{"no partition is left for 1 of its 2"}},
		"a rebalance":              {groupMembers{{id: "a"}, {id: "b"}}, true, 2, []string{"the group is rebalancing"}},
		"a partial rebalance":      {groupMembers{member("a", "users", 0), member("b", "users")}, true, 2, nil},
		"unknown subscriptions":    {groupMembers{{id: "a"}}, false, 1, []string{"and no rebalance"}},
	} {
		users := topicInfo{name: "users", partitions: make([]kmsg.MetadataResponseTopicPartition, 2)}
		q := backlog{group: &sourceInfo{topics: []topicInfo{users}}, members: c.members, isRebalancing: c.isRebalancing}
		var r flow.Settings
		q.describeAssignment(&r)
		if got := slices.Concat(r.Warnings, r.Notes); !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
		if got := c.members.clients([]string{"users"}); len(got) != c.clients {
			t.Errorf("%s: its consumers are %+v", name, got)
		}
	}
}
