package rocketmq

import (
	"strings"
	"testing"
)

func TestNamespaceThatParksIn(t *testing.T) {
	for _, s := range []source{{"orders", "billing"}, {strings.Repeat("long", 30), "billing"}} {
		for _, namespace := range []string{"holdfast", "team.eu", "a_parked_b"} {
			want := newNames(namespace)
			if got, is := namespaceThatParksIn(want.parked(s), s); !is || got != want {
				t.Errorf("%s of %v: %v, %v", namespace, s, got, is)
			}
			if got, is := namespaceThatParksIn(want.parked(source{s.topic, "mail"}), s); is {
				t.Errorf("another group's topic passes for that of %v", got)
			}
		}
	}
}
