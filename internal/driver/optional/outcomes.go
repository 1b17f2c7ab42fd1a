package optional

import "github.com/holdfast-mq/holdfast/broker"

// maxWatchedName limits the name that a replay gives to a copy, in bytes. The name comes from a header, which any
// producer can set, and each report of an outcome repeats it.
const maxWatchedName = 1 << 10

// ReportReplayOutcome reports what became of a replayed message, if its session can. Its headers say who wants to know: a
// command that waits for the result, or a failure store that collects receipts in a queue. outcome gets the name that
// the receiver knows this copy by: a command by its [broker.HeaderWatched], and a failure store by its replay id.
func ReportReplayOutcome(session broker.Session, headers map[string]any, outcome func(name string) broker.News) {
	if watched, _ := headers[broker.HeaderWatched].(string); watched != "" && len(watched) <= maxWatchedName {
		if reporter, can := session.(broker.OutcomeReporter); can {
			replay, _ := headers[broker.HeaderReplayID].(string)
			reporter.ReportOutcome(replay, outcome(watched))
		}
	}
	if receiptQueue, replay, wanted := broker.WantsReceipt(headers); wanted {
		if sender, can := session.(broker.ReceiptSender); can {
			sender.SendReceipt(receiptQueue, outcome(replay))
		}
	}
}
