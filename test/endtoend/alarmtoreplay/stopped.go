package alarmtoreplay

import (
	"regexp"
	"strings"
)

var (
	// callsBroken matches a finding that the command queue prints in full, and is sure of.
	callsBroken = regexp.MustCompile(`(?m)^(?:error|warning) HF\d+: .*\n  seen `)

	// noticesStop matches what it says of a queue without its service. Some brokers do not tell, or only after minutes.
	noticesStop = regexp.MustCompile(`HF020|HF130|not checked: who consumes it|no consumer seems to be receiving`)

	// showsStop matches the facts below which it must never say that nothing was found.
	showsStop = regexp.MustCompile(`(?s)[1-9] waiting.*(?:\nno consumer\n|wait for a message: 0\n)`)
)

// explainStoppedQueue asks about a queue while its service works, and after the service has stopped.
func explainStoppedQueue(c *cell) {
	c.startService()
	c.send(c.Publish, good, 3)
	c.awaitFates()
	working := c.poll("queue finds nothing", func() (string, bool) {
		text := c.holdfast("queue", c.Source)
		if callsBroken.MatchString(text) {
			c.Fatal("queue calls a working queue broken")
		}
		hasNoCounts := strings.Contains(text, "the broker gives no counts to its clients") // so it can give no all-clear
		return text, strings.Contains(text, "found; checked: ") != hasNoCounts
	})
	if lines := strings.Count(working, "\n"); lines > 12 {
		c.Errorf("the answer for a working queue has %d lines", lines)
	}

	c.stopService()
	before := c.service.record()
	c.send(c.Publish, good, 2)
	c.poll("queue notices the stop, or says that it cannot", func() (string, bool) {
		text := c.holdfast("queue", c.Source)
		if showsStop.MatchString(text) && strings.Contains(text, "found; checked: ") {
			c.Fatal("queue finds nothing, although messages wait and nobody takes them")
		}
		return text, noticesStop.MatchString(text)
	})

	c.startService() // it must still get both orders
	c.service.mu.Lock()
	defer c.service.mu.Unlock()
	for body, times := range before {
		c.service.processed[body] += times
	}
}
