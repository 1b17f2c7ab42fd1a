package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// mergeFanouts handles a dead-letter exchange that is a fanout by mistake. A fanout ignores binding keys, so each of
// its dead-letter queues gets every failed message. The findings of [findWaitingFailures], in found, then report
// waiting messages for each of those queues, which hides the mistake. mergeFanouts replaces them with one about the
// exchange.
func (v *vhost) mergeFanouts(found []Finding) []Finding {
	for _, e := range v.exchanges {
		if e.Type != "fanout" {
			continue
		}
		queues := v.keyedDeadLetterQueues(e.Name)
		if len(queues) == 0 {
			continue
		}
		merged := Finding{
			Severity: Warning, Subject: v.subject("exchange", e.Name),
			Summary: fmt.Sprintf("it is a fanout and ignores its binding keys, so each failed message is copied to %d queues", len(queues)),
			Notice:  "these messages have not been processed, and a replay from each queue would process them several times",
			Remedy:  append(v.withVHostHint("holdfast parked"), "Replay from one queue, and discard the copies in the others.", "Use a direct exchange for dead letters."),
			Limits:  "the doctor does not compare the messages",
		}
		isAboutItsQueue := func(f Finding) bool {
			return slices.ContainsFunc(queues, func(q string) bool { return v.subject("queue", q) == f.Subject })
		}
		for _, f := range found {
			if isAboutItsQueue(f) {
				merged.Evidence = append(merged.Evidence, f.Subject+": "+f.Summary)
				merged.Severity = max(merged.Severity, f.Severity)
			}
		}
		if len(merged.Evidence) > 0 {
			found = append(slices.DeleteFunc(found, isAboutItsQueue), merged)
		}
	}
	return found
}

// keyedDeadLetterQueues returns the dead-letter queues that are bound to an exchange, if they are bound with different
// keys. That shows that each was meant to get only some messages. Keys that are empty or just a wildcard do not count.
func (v *vhost) keyedDeadLetterQueues(exchange string) (queues []string) {
	keys := map[string]bool{}
	for _, b := range v.index.From(exchange) {
		if b.ToExchange || v.roles[b.Destination] != RoleDead || slices.Contains(queues, b.Destination) {
			continue
		}
		queues = append(queues, b.Destination)
		if strings.Trim(b.Key, "#*") != "" {
			keys[b.Key] = true
		}
	}
	if len(keys) < 2 {
		return nil
	}
	return queues
}
