package kafka

import "testing"

func TestOnlyMembersThatMayReadATopicAreItsConsumers(t *testing.T) {
	members := groupMembers{{topics: []string{"mails"}}, {topics: []string{"mails", "orders"}}}
	for topic, want := range map[string]int{"mails": 2, "orders": 1, "bills": 0} {
		if got := members.countReading([]string{topic}); got != want {
			t.Errorf("%s has %d consumers, not %d", topic, got, want)
		}
	}
	if joining := (groupMembers{{id: "new"}}); joining.countReading([]string{"orders"}) != 1 {
		t.Error("a member whose topics are not known yet does not count")
	}
}
