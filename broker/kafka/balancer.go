package kafka

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A member reads the sources, and the driver's own retry and hold topics. A copy should run at the member that owns its
// source partition. So when Holdfast leads the group, it assigns the sources here, and its own topics to match them.

// balancerOptions returns the client's options for an assignor (Config.Assignor). delays is the number of different
// retry delays.
//
// A client may offer several assignors, of which the group picks one that all members have. This offers just one,
// because a group that falls back from a cooperative assignor to another gives partitions away while their owners still
// work on them.
func balancerOptions(assignor string, n names, delays int) []kgo.Opt {
	b := groupBalancer{GroupBalancer: kgo.CooperativeStickyBalancer(), names: n, delays: delays}
	switch assignor {
	case AssignorRange:
		b.GroupBalancer = kgo.RangeBalancer()
	case AssignorRoundRobin, AssignorKafkaJS:
		b.GroupBalancer = kgo.RoundRobinBalancer()
	case AssignorServer: // the broker assigns, so groupBalancer has no part; the client still needs a balancer named
		return []kgo.Opt{kgo.Balancers(kgo.RangeBalancer()), kgo.ServerSideBalancer()}
	}
	if assignor == AssignorKafkaJS {
		return []kgo.Opt{kgo.Balancers(kafkaJSBalancer{b})}
	}
	return []kgo.Opt{kgo.Balancers(b)}
}

// kafkaJSBalancer only changes the name: KafkaJS has the usual formats for subscriptions and assignments.
type kafkaJSBalancer struct{ kgo.GroupBalancer }

// ProtocolName implements [kgo.GroupBalancer].
func (kafkaJSBalancer) ProtocolName() string { return protocolNames[AssignorKafkaJS] }

// groupBalancer wraps a standard assignor, and keeps its protocol, so that other clients can be in the group. As the
// group's leader it assigns the sources first, and then the driver's own topics to match. The usual assignors only even
// out each member's total of partitions, which can leave a member with idle retry partitions only.
type groupBalancer struct {
	kgo.GroupBalancer
	names  names
	delays int // the number of different retry delays, which the retry topic's layout depends on
}

// MemberBalancer implements [kgo.GroupBalancer].
func (t groupBalancer) MemberBalancer(members []kmsg.JoinGroupResponseMember) (kgo.GroupMemberBalancer, map[string]struct{}, error) {
	b, err := kgo.NewConsumerBalancer(t, members)
	if err != nil {
		return nil, nil, err
	}
	return b, b.MemberTopics(), nil
}

// Balance implements [kgo.ConsumerBalancerBalance]. The sources are assigned by the standard assignor if that is eager
// (its members give up all partitions at a rebalance), and by placeSources if it is cooperative (they keep what does
// not move).
func (t groupBalancer) Balance(b *kgo.ConsumerBalancer, topics map[string]int32) kgo.IntoSyncAssignment {
	plan := t.eagerPlan(b, topics)
	eager := plan != nil
	if !eager {
		plan = b.NewPlan()
	}
	// g.plan is plan's own map, not a copy, so what g assigns ends up in plan.
	g := &groupPlan{groupBalancer: t, topics: topics, plan: plan.AsMemberIDMap(), members: map[string]*kmsg.ConsumerMemberMetadata{}}
	b.EachMember(func(m *kmsg.JoinGroupResponseMember, meta *kmsg.ConsumerMemberMetadata) { g.members[m.MemberID] = meta })
	if !eager {
		g.placeSources()
	}
	for topic := range b.MemberTopics() {
		if g.isOwn(topic) {
			g.placeCopies(topic)
		}
	}
	if t.IsCooperative() {
		plan.AdjustCooperative(b) // a partition that moves is withheld until its old owner has given it up
	}
	return plan
}

// eagerPlan returns the plan of the range or round-robin assignor, if that is the one in use, and otherwise nil.
func (t groupBalancer) eagerPlan(b *kgo.ConsumerBalancer, topics map[string]int32) (plan *kgo.BalancePlan) {
	if standard, ok := t.GroupBalancer.(kgo.ConsumerBalancerBalance); ok && !t.IsCooperative() {
		plan, _ = standard.Balance(b, topics).(*kgo.BalancePlan)
	}
	return plan
}

// groupPlan is an assignment in the making.
type groupPlan struct {
	groupBalancer
	topics  map[string]int32                        // the number of partitions of each
	members map[string]*kmsg.ConsumerMemberMetadata // by member id
	plan    map[string]map[string][]int32           // partitions, by member id and topic
}

// isOwn reports whether topic is one of the driver's, rather than a source.
func (g *groupPlan) isOwn(topic string) bool { return g.names.kindOf(topic) != appTopic }

func (g *groupPlan) assign(member, topic string, partition int32) {
	g.plan[member][topic] = append(g.plan[member][topic], partition)
}

func (g *groupPlan) subscribers(topic string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(g.members)), func(id string) bool { return !slices.Contains(g.members[id].Topics, topic) })
}

// compareWidth puts the topic with the most partitions first.
func (g *groupPlan) compareWidth(a, b string) int {
	return cmp.Or(cmp.Compare(g.topics[b], g.topics[a]), cmp.Compare(a, b))
}

// placeSources assigns the application's topics, the widest first, and normally each by itself. The exception is topics
// that the same Holdfast members read, and that have the same number of partitions. One member gets partition N of
// each. They share a retry topic, in which one partition is for the due copies from all partitions N, and only one
// member can own that.
func (g *groupPlan) placeSources() {
	sources := slices.DeleteFunc(slices.SortedFunc(maps.Keys(g.topics), g.compareWidth), g.isOwn)
	for len(sources) > 0 {
		first := sources[0]
		members := g.subscribers(first)
		together := []string{first}
		// A member that subscribes to one of the driver's topics is Holdfast's.
		if len(members) > 0 && slices.ContainsFunc(g.members[members[0]].Topics, g.isOwn) {
			together = slices.DeleteFunc(slices.Clone(sources), func(topic string) bool {
				return g.topics[topic] != g.topics[first] || !slices.Equal(g.subscribers(topic), members)
			})
			// Prefer the members that have a partition of an earlier source, if they are enough for one partition each.
			// The retry topic's partitions for due copies follow the widest source, so another member might get none.
			if working := g.preferWorking(members); len(working) >= int(g.topics[first]) {
				members = working
			}
		}
		g.shareTogether(together, members)
		sources = slices.DeleteFunc(sources, func(topic string) bool { return slices.Contains(together, topic) })
	}
}

// shareTogether divides the partitions of topics, which all have the same number, among members. A member gets the same
// partitions of each topic, and keeps those that it owns where possible. If two claim one, the owner is the member with
// the later generation (the number of its last rebalance).
func (g *groupPlan) shareTogether(topics, members []string) {
	owners := map[int32]int{} // indexes into members, by partition
	for i, id := range members {
		for _, owned := range g.members[id].OwnedPartitions {
			if !slices.Contains(topics, owned.Topic) {
				continue
			}
			for _, p := range owned.Partitions {
				if other, claimed := owners[p]; !claimed || g.members[id].Generation > g.members[members[other]].Generation {
					owners[p] = i
				}
			}
		}
	}
	for i, share := range shareEvenly(g.topics[topics[0]], len(members), owners) {
		for _, p := range share {
			for _, topic := range topics {
				g.assign(members[i], topic, p)
			}
		}
	}
}

// shareEvenly returns the partitions of each member, and moves as few as possible from their owners. A member is an
// index, also in owners.
func shareEvenly(partitions int32, members int, owners map[int32]int) [][]int32 {
	shares := make([][]int32, members)
	order := make([]int, members) // the members, those that own the most first; an index in it is a rank
	var unassigned []int32
	for p := range partitions {
		if owner, owned := owners[p]; owned {
			shares[owner] = append(shares[owner], p)
		} else {
			unassigned = append(unassigned, p)
		}
	}
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(shares[b]), len(shares[a])) })
	// quota is partitions/members, and one more for the first ranks until the remainder is used up. Those ranks are the
	// members that have the most partitions already.
	quota := func(rank int) int { return (int(partitions) + members - 1 - rank) / members }
	for rank, i := range order { // take away what is above a member's quota
		keep := min(len(shares[i]), quota(rank))
		unassigned = append(unassigned, shares[i][keep:]...)
		shares[i] = shares[i][:keep]
	}
	for rank, i := range order { // fill up to the quota
		n := quota(rank) - len(shares[i])
		shares[i] = append(shares[i], unassigned[:n]...)
		unassigned = unassigned[n:]
	}
	return shares
}

// This section assigns the driver's own topics, once the sources are assigned. When a copy's delay is over, it should
// run at the member that owns its source partition. So each such member needs a partition of the retry topic, ideally
// the "due partition" that [retryLayout] sets apart for that source partition.

// placeCopies assigns a retry topic or a hold topic to the members that have partitions of its source. It discards what
// the standard assignor has planned for the topic.
func (g *groupPlan) placeCopies(topic string) {
	members := g.subscribers(topic)
	for _, id := range members {
		delete(g.plan[id], topic)
	}
	members = g.preferWorking(members)
	layout := retryLayout{int(g.topics[topic]), g.delays}
	placed := g.placeDuePartitions(topic, layout, members)
	var rest []int32
	for p := range g.topics[topic] {
		if !placed[p] {
			rest = append(rest, p)
		}
	}
	slices.SortFunc(rest, layout.compare)
	// Members that have no partition of the topic yet come first, because no copy could be forwarded to them.
	rank := func(member string) int {
		if len(g.plan[member][topic]) == 0 {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(members, func(a, b string) int { return rank(a) - rank(b) })
	for i, p := range rest {
		g.assign(members[i%len(members)], topic, p)
	}
}

// placeDuePartitions gives each member the due partitions that belong to its partitions of the widest source, the one
// with the most partitions. It assigns nothing unless topic has a due partition for each of those.
func (g *groupPlan) placeDuePartitions(topic string, layout retryLayout, members []string) (placed map[int32]bool) {
	placed = map[int32]bool{}
	widest := ""
	for _, id := range members {
		for _, source := range g.sourcesOf(id) {
			if widest == "" || g.compareWidth(source, widest) < 0 {
				widest = source
			}
		}
	}
	if _, enough := layout.dueFor(g.topics[widest] - 1); !enough { // if the last partition has one, all do
		return placed
	}
	for _, id := range members {
		for _, source := range g.plan[id][widest] {
			p, _ := layout.dueFor(source)
			g.assign(id, topic, p)
			placed[p] = true
		}
	}
	return placed
}

// sourcesOf returns the source topics of which a member has got partitions so far.
func (g *groupPlan) sourcesOf(member string) []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(g.plan[member])), func(topic string) bool {
		return g.isOwn(topic) || len(g.plan[member][topic]) == 0
	})
}

// preferWorking returns the members that have source partitions, or all if none has.
func (g *groupPlan) preferWorking(members []string) []string {
	working := slices.DeleteFunc(slices.Clone(members), func(id string) bool { return len(g.sourcesOf(id)) == 0 })
	if len(working) == 0 {
		return members
	}
	return working
}
