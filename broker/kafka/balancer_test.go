package kafka

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestShareEvenly_moves_partitions_only_to_a_new_member(t *testing.T) {
	for partitions := range 20 {
		owners := map[int32]int{}
		for members := 1; members < 25; members++ {
			assigned := 0
			for member, share := range shareEvenly(int32(partitions), members, owners) {
				if extra := len(share) - partitions/members; extra != 0 && extra != 1 {
					t.Fatalf("one of %d members has %d of %d partitions", members, len(share), partitions)
				}
				for _, p := range share {
					if owners[p] != member && member != members-1 {
						t.Fatalf("partition %d of %d moves to member %d of %d", p, partitions, member, members)
					}
					owners[p] = member
					assigned++
				}
			}
			if assigned != partitions || len(owners) != partitions {
				t.Fatalf("%d of %d partitions are assigned", assigned, partitions)
			}
		}
	}
}

// rebalance runs one round for members that own these partitions, and returns what they own then.
func rebalance(t *testing.T, b groupBalancer, topics map[string]int32, owned map[string]map[string][]int32) map[string]map[string][]int32 {
	var members []kmsg.JoinGroupResponseMember
	for _, id := range slices.Sorted(maps.Keys(owned)) {
		members = append(members, kmsg.JoinGroupResponseMember{MemberID: id, ProtocolMetadata: b.JoinGroupMetadata(slices.Sorted(maps.Keys(topics)), owned[id], 1)})
	}
	group, err := kgo.NewConsumerBalancer(b, members)
	if err != nil {
		t.Fatal(err)
	}
	next := map[string]map[string][]int32{}
	for _, a := range b.Balance(group, topics).IntoSyncAssignment() {
		next[a.MemberID], err = b.ParseSyncAssignment(a.MemberAssignment)
		if err != nil {
			t.Fatal(err)
		}
	}
	return next
}

func TestBalancer_settles_in_two_rounds_and_gives_each_owner_a_retry_partition(t *testing.T) {
	const retry, hold, delays = "ns.a.g.retry", "ns.a.g.hold", 3
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		width := 1 + rng.Int32N(8)
		topics := map[string]int32{"a": width, "b": width, "c": 1 + rng.Int32N(width), hold: 1, retry: width + rng.Int32N(2*delays)}
		b := groupBalancer{[]kgo.GroupBalancer{kgo.CooperativeStickyBalancer(), kgo.RangeBalancer()}[rng.IntN(2)], names{"ns"}, delays}
		owned := map[string]map[string][]int32{}
		for range 12 {
			delete(owned, strconv.Itoa(rng.IntN(20)))
			owned[strconv.Itoa(rng.IntN(20))] = nil
			owned = rebalance(t, b, topics, rebalance(t, b, topics, owned))
			assigned := map[string]int32{}
			for _, has := range owned {
				for topic, partitions := range has {
					assigned[topic] += int32(len(partitions))
				}
				if !slices.Equal(has["a"], has["b"]) || len(has["a"])+len(has["c"]) > 0 && len(has[retry]) == 0 {
					t.Fatalf("%s of %v: a member has %v", b.ProtocolName(), topics, has)
				}
			}
			if !maps.Equal(assigned, topics) {
				t.Fatalf("%s has assigned %v of %v", b.ProtocolName(), assigned, topics)
			}
		}
	}
}
