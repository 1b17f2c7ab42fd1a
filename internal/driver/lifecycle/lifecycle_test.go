package lifecycle

import (
	"slices"
	"testing"
)

func TestSessions_go_to_the_first_Close(t *testing.T) {
	var set Sessions[string]
	set.Add("ended")
	set.Add("open")
	set.Remove("ended")
	if open, first := set.Close(); !first || !slices.Equal(open, []string{"open"}) {
		t.Errorf("the first Close gives %v, %v", open, first)
	}
	if open, first := set.Close(); first || open != nil {
		t.Errorf("the second Close gives %v, %v", open, first)
	}
	if set.Add("late") || !set.Closed() || slices.Contains(set.All(), "late") {
		t.Error("a closed set takes a session")
	}
}

func TestConn_is_live_until_it_is_lost_or_closed(t *testing.T) {
	var h Conn[bool]
	want := func(when string, conn *bool, closed bool) {
		t.Helper()
		if got, gotClosed := h.Live(func(alive *bool) bool { return *alive }); got != conn || gotClosed != closed {
			t.Errorf("%s: Live gives %v, %v", when, got, gotClosed)
		}
	}
	want("before a dial", nil, false)
	h.Set(new(false))
	want("after a loss", nil, false)
	live := new(true)
	h.Set(live)
	want("after a dial", live, false)
	if h.Close() != live || h.Set(new(true)) || h.Last() != live {
		t.Error("Close misses a connection")
	}
	want("after Close", nil, true)
}
