package doctor

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// queueHistory is an hour in which a queue had messages and finished one every so many
// minutes, then nothing for some. With idle it had none until then.
func queueHistory(every, silent int, idle bool) (past []management.Minute) {
	finished := int64(0)
	for ago := 60; ago > 0; ago-- {
		m := management.Minute{At: now.Add(-time.Duration(ago) * time.Minute), Messages: 15}
		if idle && ago > silent {
			m.Messages = 0
		}
		if every > 0 && ago >= silent && (ago-silent)%every == 0 {
			finished++
		}
		m.Finished = finished
		past = append(past, m)
	}
	return past
}

// workedBefore is an hour without an end, of a queue that had some before.
func workedBefore(past []management.Minute) []management.Minute {
	for i := range past {
		past[i].Finished = 7
	}
	return past
}

// TestASlowConsumerIsNotStuck: nothing moves between the snapshots in any of these. What is slow is
// told by the hour before.
func TestASlowConsumerIsNotStuck(t *testing.T) {
	for name, c := range map[string]struct {
		past []management.Minute
		want Severity
	}{
		"takes eleven minutes for each":          {queueHistory(11, 15, false), Info},
		"takes a minute at most":                 {queueHistory(1, 2, false), Info},
		"takes a minute at most, and hangs":      {queueHistory(1, 5, false), Warning},
		"has hung for long":                      {queueHistory(1, 12, false), Error},
		"had nothing to do, and hangs":           {queueHistory(1, 12, true), Error},
		"has a message since a moment ago":       {queueHistory(1, 0, true), Info},
		"is new":                                 {queueHistory(0, 5, true), Info},
		"is new, and has finished none for long": {queueHistory(0, 12, true), Error},
		"has work every other hour":              {workedBefore(queueHistory(0, 5, true)), Info},
		"nobody remembers anything of":           {nil, Info},
	} {
		f := healthyFacts()
		makeStalled(f, 10)
		finished := int64(0)
		if len(c.past) > 0 {
			finished = c.past[len(c.past)-1].Finished
		}
		for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
			finish(s, finished, finished)
		}
		f.RabbitMQ.Connections[0].Since = now.Add(-time.Hour)
		open := f.Open()
		if len(open) != 1 {
			t.Fatalf("%v is to be asked about", open)
		}
		f.Past = map[string][]management.Minute{open[0]: c.past}
		if found := Examine(f).Findings; len(found) != 1 || found[0].ID != "HF022" || found[0].Severity != c.want {
			t.Errorf("one that %s: %+v, want %v", name, found, c.want)
		}
	}
}

// TestANewConsumerIsNotStuck, however long its queue has waited for it.
func TestANewConsumerIsNotStuck(t *testing.T) {
	f := healthyFacts()
	makeStalled(f, 10)
	for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
		finish(s, 1, 0)
	}
	f.RabbitMQ.Connections[0].Since = now.Add(-30 * time.Second)
	f.Past = map[string][]management.Minute{f.Open()[0]: queueHistory(60, 50, false)}
	if found := Examine(f).Findings; len(found) != 1 || found[0].Severity != Info {
		t.Errorf("%+v", found)
	}
}

// TestABurstIsNoBacklog: what counts is that it has grown for long.
func TestABurstIsNoBacklog(t *testing.T) {
	for minutes, want := range map[int]Severity{3: Info, 12: Warning} {
		f := healthyFacts()
		faults["HF045"](f)
		past := queueHistory(1, 0, false)
		for i := range minutes {
			past[len(past)-1-i].Messages = int64(1000 - 10*i)
		}
		f.Past = map[string][]management.Minute{f.Open()[0]: past}
		if found := Examine(f).Findings; len(found) != 1 || found[0].Severity != want {
			t.Errorf("after %d minutes: %+v, want %v", minutes, found, want)
		}
	}
}

// TestARestartIsNoRejection: the unacknowledged messages of slow consumers are delivered again, to as
// many or to fewer.
func TestARestartIsNoRejection(t *testing.T) {
	for _, had := range []int64{10, 20} {
		f := healthyFacts()
		q, before := named(f.RabbitMQ, "orders"), named(f.Before, "orders")
		q.Unacked, before.Unacked = 10, had
		q.Totals = before.Totals
		q.Totals.Delivered += 10
		q.Totals.Redelivered += 10
		if found := Examine(f).Findings; len(found) != 0 {
			t.Errorf("of %d: %+v", had, found)
		}
	}
}

// TestABatchIsNoRejection: it was acknowledged just before the first snapshot, which still shows it as
// unacknowledged.
func TestABatchIsNoRejection(t *testing.T) {
	f := healthyFacts()
	for s, n := range map[*management.Snapshot][2]int64{f.Before: {1000, 95}, f.RabbitMQ: {1100, 54}} {
		q, c := named(s, "orders"), &s.Channels[0]
		finish(s, 1000, 1000)
		q.Totals.Delivered, c.Delivered = n[0], n[0]
		q.Unacked, c.Unacked = n[1], n[1]
	}
	if found := Examine(f).Findings; len(found) != 0 {
		t.Errorf("%+v", found)
	}
}

// TestCloseSnapshotsProveNoRejection: the unacknowledged count may date from before the first.
func TestCloseSnapshotsProveNoRejection(t *testing.T) {
	f := healthyFacts()
	faults["HF011"](f)
	f.Before.TakenAt = now.Add(-6 * time.Second)
	if found := Examine(f).Findings; len(found) != 0 {
		t.Errorf("%+v", found)
	}
}

// TestARestartedBrokerCountsAnew: nothing can be told from less than there was.
func TestARestartedBrokerCountsAnew(t *testing.T) {
	f := healthyFacts()
	finish(f.RabbitMQ, 7, 7)
	if found := Examine(f).Findings; len(found) != 0 {
		t.Errorf("%+v", found)
	}
}

// TestRequeueLoops are told from those of a consumer that was restarted.
func TestRequeueLoops(t *testing.T) {
	for name, c := range map[string]struct {
		redelivered, unacked int64
		want                 []Severity
	}{
		"one each second":               {10, 1, []Severity{Error}},
		"one every three seconds":       {3, 1, []Severity{Info}},
		"its own, after it has started": {10, 10, nil},
	} {
		f := healthyFacts()
		q, before := named(f.RabbitMQ, "orders"), named(f.Before, "orders")
		q.Unacked, before.Unacked = c.unacked, c.unacked
		q.Totals = before.Totals
		q.Totals.Delivered += c.redelivered
		q.Totals.Redelivered += c.redelivered
		var got []Severity
		for _, one := range Examine(f).Findings {
			if one.ID == "HF038" {
				got = append(got, one.Severity)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// TestARestartIsNoMissingConsumer: it is missing when both snapshots miss it.
func TestARestartIsNoMissingConsumer(t *testing.T) {
	f := healthyFacts()
	named(f.RabbitMQ, "orders").Consumers, f.RabbitMQ.Consumers = 0, nil
	if found := Examine(f).Findings; len(found) != 0 {
		t.Errorf("%+v", found)
	}
}

// A consumer of messages that expire in a minute uses auto-ack on purpose. A TTL of a week is only a safeguard.
func TestAutoAckIsFineForShortLivedMessages(t *testing.T) {
	for ttl, want := range map[time.Duration]Severity{time.Minute: Info, 7 * 24 * time.Hour: Warning} {
		f := healthyFacts()
		queue(f.RabbitMQ, "readings", management.Arguments{"x-message-ttl": float64(ttl.Milliseconds())}).Consumers = 1
		f.RabbitMQ.Consumers = append(f.RabbitMQ.Consumers, management.Consumer{VHost: "/", Queue: "readings", Tag: "u", Channel: "c1 (1)"})
		if found := Examine(f).Findings; len(found) != 1 || found[0].ID != "HF033" || found[0].Severity != want {
			t.Errorf("%v: %+v, want %v", ttl, found, want)
		}
	}
}

func TestDroppedMessages(t *testing.T) {
	for name, c := range map[string]struct {
		exchange string
		bound    bool
		routed   int64
		want     Severity
	}{
		"nobody subscribes":            {"events", false, 0, Info},
		"some keys are not subscribed": {"events", true, 100, Info},
		"the last binding is gone":     {"events", false, 100, Info},
		"no such queue":                {"", false, 0, Warning},
	} {
		f := healthyFacts()
		for i, s := range []*management.Snapshot{f.Before, f.RabbitMQ} {
			s.Channels[1].Dropped = int64(20 * i)
			if c.exchange == "" {
				s.Exchanges[0].In = int64(20 * i)
				continue
			}
			e := exchange(s, c.exchange, "topic", nil)
			e.In, e.Out = int64(20*i), c.routed
			if c.bound {
				bind(s, c.exchange, "orders", "order")
			}
		}
		if found := Examine(f).Findings; len(found) != 1 || found[0].ID != "HF073" || found[0].Severity != c.want {
			t.Errorf("%s: %+v, want %v", name, found, c.want)
		}
	}
}

// TestASlowAnswerIsNoWrongClock: when in a call the broker wrote its date is not
// known.
func TestASlowAnswerIsNoWrongClock(t *testing.T) {
	f := healthyFacts()
	f.RabbitMQ.ServerTime = now.Add(-8 * time.Second)
	f.RabbitMQ.RoundTrip = 10 * time.Second
	if found := Examine(f).Findings; len(found) != 0 {
		t.Errorf("%+v", found)
	}
}

// TestMonitoringUsersAreNotServices: adding one for the monitoring makes nothing
// else unusable.
func TestMonitoringUsersAreNotServices(t *testing.T) {
	f := healthyFacts()
	f.RabbitMQ.Permissions = append(f.RabbitMQ.Permissions, management.Permission{User: "monitor", VHost: "/", Configure: "^$", Write: "^$", Read: "^$"})
	if found := Examine(f).Findings; len(found) != 0 {
		t.Errorf("%+v", found)
	}
}

// TestAStuckQueueIsFoundOnAChannelThatWorks: a Celery worker consumes all its queues on one channel.
func TestAStuckQueueIsFoundOnAChannelThatWorks(t *testing.T) {
	f := healthyFacts()
	makeStalled(f, 10)
	f.RabbitMQ.Channels[0].Consumers = 2
	f.RabbitMQ.Channels[0].Acked += 50
	if found := Examine(f).Findings; len(found) != 1 || found[0].ID != "HF022" {
		t.Errorf("%+v", found)
	}
}

// TestTasksThatAreNotDueAreNoFault: Celery and dramatiq keep them unacknowledged.
func TestTasksThatAreNotDueAreNoFault(t *testing.T) {
	for _, c := range []struct {
		queue, tag, beside string
		ready              int64
		want               Severity
	}{
		{"mail.DQ", "t", "mail.XQ", 0, Info},
		{"mail", "None4", "celery@a.celery.pidbox", 0, Info},
		{"mail", "None4", "celery@a.celery.pidbox", 5, Error},
		{"mail", "t", "celery@a.celery.pidbox", 0, Error},
		{"mail", "None4", "mail.XQ", 0, Error},
	} {
		f := healthyFacts()
		for s, unacked := range map[*management.Snapshot]int64{f.Before: 700, f.RabbitMQ: 710} {
			queue(s, c.beside, nil)
			q := queue(s, c.queue, nil)
			q.Consumers, q.Ready, q.Unacked, q.Messages, q.Totals.Delivered = 1, c.ready, unacked, c.ready+unacked, unacked
		}
		f.RabbitMQ.Consumers[0].Queue, f.RabbitMQ.Consumers[0].Tag = c.queue, c.tag
		f.RabbitMQ.Connections[0].Since = now.Add(-time.Hour)
		f.Past = map[string][]management.Minute{f.Open()[0]: {{At: now.Add(-12 * time.Minute), Messages: 1}}}
		if found := checkOf("HF037").Find(f); len(found) != 1 || found[0].Severity != c.want {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

// TestAQueueThatWaitsItsTurnIsNotStuck: its worker got slow messages of another queue first.
func TestAQueueThatWaitsItsTurnIsNotStuck(t *testing.T) {
	for _, c := range []struct {
		others  int64
		minutes int
		taken   int64 // between the snapshots, as with a large prefetch
		want    Severity
	}{{20, 5, 0, Info}, {20, 5, 8, Info}, {20, 12, 0, Error}, {0, 5, 0, Warning}} {
		f, past := healthyFacts(), queueHistory(1, c.minutes, false)
		makeStalled(f, 10)
		named(f.RabbitMQ, "orders").Unacked += c.taken
		for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
			s.Channels[0].Consumers, s.Channels[0].Unacked = 2, 10+c.others
			finish(s, past[len(past)-1].Finished, 99)
		}
		f.RabbitMQ.Channels[0].Acked++
		f.RabbitMQ.Connections[0].Since = now.Add(-time.Hour)
		f.Past = map[string][]management.Minute{f.Open()[0]: past}
		if found := Examine(f).Findings; len(found) != 1 || found[0].Severity != c.want {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

func TestAQueueThatIsFullOfBytes(t *testing.T) {
	for _, c := range []struct {
		ready, each, inHand int64
		full                bool
	}{
		{ready: 10, each: 95, full: true},
		{ready: 3, each: 260, full: true}, // a fourth does not fit
		{ready: 5, each: 100},
		{ready: 9, each: 100, inHand: 1, full: true},
		{ready: 20, each: 1, inHand: 990}, // those unacknowledged do not count against the limit
		{ready: 1, each: 950},
	} {
		f := healthyFacts()
		q := named(f.RabbitMQ, "orders")
		q.Ready, q.Unacked, q.Messages = c.ready, 1, c.ready+1
		q.ReadyBytes, q.Bytes = c.ready*c.each, c.ready*c.each+c.inHand
		q.Effective = management.Arguments{"max-length-bytes": 1000.0}
		if found := findFull(f); (len(found) == 1) != c.full {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

func TestAPolicyOverridesTheOverflowOfAQuorumQueueOnly(t *testing.T) {
	for kind, want := range map[string]string{"classic": "reject-publish", "quorum": "drop-head"} {
		q := management.Queue{Type: kind, Arguments: management.Arguments{"x-overflow": "reject-publish"}, Effective: management.Arguments{"overflow": "drop-head"}}
		if got := q.InForce().Text("x-overflow"); got != want {
			t.Errorf("%s: %v, want %s", kind, got, want)
		}
	}
}
