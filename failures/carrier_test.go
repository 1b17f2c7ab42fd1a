package failures

import "testing"

func TestRate_holds_the_second_parcel_until_the_first_has_arrived(t *testing.T) {
	p := &plan{Plan: Plan{Request: Request{Kind: Replay, Rate: 10, NoTrial: true}, Stage: Running}, Last: 100}
	p.Total = 100
	c := &carrier{}
	if n, _ := c.room(p); n != 1 {
		t.Fatalf("the first parcel has %d messages", n)
	}
	c.flying = []*parcel{{items: make([]item, 1)}}
	if n, _ := c.room(p); n != 0 {
		t.Errorf("%d more would leave together with the first", n)
	}
}
