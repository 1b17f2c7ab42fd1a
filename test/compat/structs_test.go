package compat

import (
	"cmp"
	"slices"
	"strings"
	"testing"
)

func byStruct(f facts) map[string]facts {
	structs := map[string]facts{}
	for name, kind := range f {
		i := strings.LastIndex(name, " ")
		if structs[name[:i]] == nil {
			structs[name[:i]] = facts{}
		}
		structs[name[:i]][name[i+1:]] = kind
	}
	return structs
}

// structPair is a released struct and a possible successor.
type structPair struct {
	was, now string
	rank     []int // the lowest is the best
}

func rankedPairs(was, now map[string]facts) (pairs []structPair) {
	for oldName, oldFields := range was {
		for name, fields := range now {
			lost, renamed := len(oldFields.changes(fields)), 1
			if name == oldName {
				renamed = 0
			}
			if kept := len(oldFields) - lost; kept >= lost {
				pairs = append(pairs, structPair{oldName, name, []int{min(lost, 1), renamed, -kept, len(fields)}})
			}
		}
	}
	slices.SortFunc(pairs, func(a, b structPair) int {
		return cmp.Or(slices.Compare(a.rank, b.rank), cmp.Compare(a.was, b.was), cmp.Compare(a.now, b.now))
	})
	return pairs
}

// structChanges recognizes private structs by their fields, because they may be renamed or moved.
// Each needs a successor of its own: otherwise a similar struct would hide the loss of a field.
func structChanges(released, current facts) (changes []string) {
	was, now := byStruct(released), byStruct(current)
	for _, pair := range rankedPairs(was, now) {
		if was[pair.was] == nil || now[pair.now] == nil {
			continue
		}
		for _, change := range was[pair.was].changes(now[pair.now]) {
			changes = append(changes, pair.was+" "+change)
		}
		delete(was, pair.was)
		delete(now, pair.now)
	}
	for name := range was {
		changes = append(changes, name+": removed")
	}
	return changes
}

func TestPrivateStructs(t *testing.T) {
	const large = "large id\nlarge key\nlarge size\n"
	for name, tc := range map[string]struct{ now, want string }{
		"renamed_and_extended": {"a id\na key\na new\na newer\nb id\nb key\nb size\n", ""},
		"field_lost":           {large + "a id\n", "small key: removed"},
		"struct_lost":          {large, "small: removed"},
	} {
		if got := strings.Join(structChanges(parseFacts(large+"small id\nsmall key\n"), parseFacts(tc.now)), "\n"); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
