package main

import "testing"

func TestEachMutationIsInOneShard(t *testing.T) {
	shards := map[string]int{}
	for _, text := range []string{"1/3", "2/3", "3/3"} {
		var c choice
		if err := c.shard.set(text); err != nil {
			t.Fatal(err)
		}
		chosen, err := c.choose(mutations)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range chosen {
			shards[m.name]++
		}
	}
	for _, m := range mutations {
		if shards[m.name] != 1 {
			t.Errorf("%s is in %d shards", m.name, shards[m.name])
		}
	}
}

func TestAShardThatDoesNotExistIsRefused(t *testing.T) {
	for _, text := range []string{"0/3", "4/3", "1/0", "1", "1/3x"} {
		if new(shard).set(text) == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
