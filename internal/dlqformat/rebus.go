package dlqformat

const rebusQueue = "rbs2-source-queue"

// rebus moves the failures of all services to one queue, usually "error".
var rebus = library{
	name:   "Rebus",
	fields: []string{rebusQueue, "rbs2-error-details"},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		return Record{ID: h.text("rbs2-msg-id"), Task: h.text("rbs2-msg-type")}, h.has(rebusQueue)
	},
	claim: func(_ string, h table) Claim { return Claim{Queue: h.text(rebusQueue), Moved: h.has(rebusQueue)} },
}
