package queuesession

import (
	"testing"

	"github.com/holdfast-mq/holdfast/triage"
)

func TestCoverage_gives_no_all_clear_after_a_doubtful_read(t *testing.T) {
	for _, c := range []struct {
		name   string
		record func(*Coverage) Notices
		notice string // empty if the result is complete
	}{
		{"a whole scan", func(c *Coverage) Notices { return c.RecordScan("q", triage.Outcome{Total: 3}) }, ""},
		{"a scan that may have missed messages", func(c *Coverage) Notices { return c.RecordScan("q", triage.Outcome{Incomplete: "why"}) }, "q: the total may be incomplete: why"},
		{"no other reader", func(c *Coverage) Notices { return c.RecordOtherReaders("q", 0) }, ""},
		{"another consumer", func(c *Coverage) Notices { return c.RecordOtherReaders("q", 1) }, "somebody else has unacknowledged messages of q"},
		{"another consumer, seen twice", func(c *Coverage) Notices {
			return append(c.RecordOtherReaders("q", 1), c.RecordOtherReaders("q", 1)...)
		}, "somebody else has unacknowledged messages of q"},
		{"messages that the broker delays", func(c *Coverage) Notices {
			*c.readOf("q") = queueRead{hidden: 2, isDelayed: true}
			return c.RecordOtherReaders("q", 0)
		}, "this leaves out 2 messages of q"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var coverage Coverage
			wantNotice(t, c.record(&coverage), c.notice)
			if err := coverage.CheckComplete(); (err == nil) != (c.notice == "") {
				t.Errorf("CheckComplete returned %v", err)
			}
		})
	}
}
