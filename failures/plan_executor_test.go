package failures

import "testing"

func TestRate_delays_the_second_batch_until_the_first_is_confirmed(t *testing.T) {
	p := &planRecord{Plan: Plan{Request: Request{Kind: Replay, Rate: 10, NoTrial: true}, Stage: Running}, Last: 100}
	p.Total = 100
	c := &planExecutor{publisher: &batchPublisher{sender: storeSender{}}}
	if n, _ := c.nextBatchSize(p); n != 1 {
		t.Fatalf("the first parcel has %d messages", n)
	}
	c.inFlight = []*reservedBatch{{items: make([]planItem, 1)}}
	if n, _ := c.nextBatchSize(p); n != 0 {
		t.Errorf("%d more would leave together with the first", n)
	}
}
