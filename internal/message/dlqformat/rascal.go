package dlqformat

import "maps"

// rascal keeps everything in one table, which it writes when it republishes or forwards a
// message (lib/amqp/SubscriberError.js). A message that it only rejects has none.
var rascal = library{
	name: "rascal",
	read: func(l DeadLetter) (Record, bool) {
		own := table(l.Headers).table("rascal")
		if !own.has("originalQueue") {
			return Record{}, false
		}
		failure, counts := own.table("error"), rascalCounts(own)
		return Record{
			Error: failure.text("message"), ErrorType: failure.text("code"),
			// The last attempt ends with a forward or with a rejection.
			Attempts: counts.count("republished") + max(counts.count("forwarded"), 1),
		}, true
	},
	claim: func(_ string, h table) Claim {
		own := h.table("rascal")
		return Claim{
			Queue: own.text("originalQueue"), Exchange: own.text("originalExchange"), Key: own.text("originalRoutingKey"),
			Moved: rascalCounts(own).has("forwarded"),
		}
	},
	// "recovery" also has the mark immediateNack, with which rascal rejects a message unseen.
	// The first exchange and key stay, because rascal shows them to its handlers.
	renew: func(h table) {
		if own := maps.Clone(h.table("rascal")); own != nil {
			delete(own, "recovery")
			delete(own, "error")
			h.replaceTable("rascal", own)
		}
	},
}

// rascalCounts returns the counts for the queue in which the message failed last.
func rascalCounts(own table) table { return own.table("recovery").table(own.text("originalQueue")) }
