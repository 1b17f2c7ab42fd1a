package holdfast

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

// capabilityWarnings lists the parts of a policy that the broker cannot carry out for this source.
func (p Policy) capabilityWarnings(queue string, caps broker.Capabilities) (all []string) {
	add := func(format string, args ...any) {
		all = append(all, queue+": "+fmt.Sprintf(format, args...))
	}
	if len(p.Ladder) > 0 && !caps.Delay {
		add("a ladder of %d rungs, and this broker cannot delay: every failure parks at once; give an empty ladder, or another broker", len(p.Ladder))
	}
	if p.HoldExhausted && !caps.Hold {
		add("HoldExhausted is set, but this source cannot hold messages, so they are parked; leave HoldExhausted out")
	}
	switch attempts := len(p.Ladder) + 1; {
	case caps.NativeLimit == 0:
	case caps.Attempts && attempts >= caps.NativeLimit:
		add("the broker takes a message away after %d deliveries, and the policy allows %d attempts: the effective limit is %d, "+
			"and what the broker takes carries no capture; raise the broker's limit above %d",
			caps.NativeLimit, attempts, caps.NativeLimit, attempts)
	case !caps.Attempts && p.Crashes >= caps.NativeLimit:
		add("the broker takes a message away after %d deliveries, and the policy allows %d that end without a settlement: "+
			"the effective limit is %d, and then the message is parked; to allow more, raise the queue's delivery limit above %d",
			caps.NativeLimit, p.Crashes, p.fitToBroker(caps).Crashes, p.Crashes)
	}
	if caps.Unenforceable != "" {
		add("a budget of %d attempts cannot be kept: %s", p.Attempts(), caps.Unenforceable)
	}
	return all
}

// warnUnsupported warns once in the life of a consumer.
func (c *Consumer) warnUnsupported(caps broker.Capabilities) {
	c.warnOnce.Do(func() {
		for _, text := range c.cfg.Policy.capabilityWarnings(c.cfg.Queue, caps) {
			c.emit(Event{Kind: EventWarning, Text: text})
		}
		newSingleActiveRules(c, caps).warnIfConcurrent()
	})
}
