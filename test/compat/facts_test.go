package compat

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// facts are the names that a program can rely on, each with its type or default if it has one.
type facts map[string]string

func (f facts) String() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f)) {
		fmt.Fprintln(&text, strings.TrimSuffix(name+" = "+f[name], " = "))
	}
	return text.String()
}

func parseFacts(text string) facts {
	f := facts{}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " = ")
		f[name] = value
	}
	return f
}

func (f facts) has(name string) bool {
	_, found := f[name]
	return found
}

// changes lists the facts that no longer hold. An optional field may become one that is always there.
func (f facts) changes(now facts) (changes []string) {
	for name, was := range f {
		if is, found := now[name]; !found {
			changes = append(changes, name+": removed")
		} else if is != was && optional+is != was {
			changes = append(changes, fmt.Sprintf("%s: changed from %s to %s", name, cmp.Or(was, "nothing"), cmp.Or(is, "nothing")))
		}
	}
	slices.Sort(changes)
	return changes
}

func TestOnlyAdditionsPass(t *testing.T) {
	was := facts{"kept": "", "gone": "", "limit": "1", "id": "string", "note": "optional string"}
	now := facts{"kept": "", "new": "", "limit": "2", "id": "optional string", "note": "string"}
	want := []string{"gone: removed", "id: changed from string to optional string", "limit: changed from 1 to 2"}
	if got := parseFacts(was.String()).changes(now); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
