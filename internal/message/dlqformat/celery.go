package dlqformat

// celery describes a task in its headers (message protocol 2), and rejects it when it
// fails. The error only goes to the result backend.
var celery = library{
	name: "Celery",
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		if !h.has("task") || !h.has("argsrepr") && !h.has("lang") {
			return Record{}, false
		}
		return Record{ID: h.text("id"), Task: h.text("task"), Attempts: h.count("retries") + 1, Republishes: true}, true
	},
	renew: func(h table) {
		if h.has("task") { // otherwise these names may be anybody's
			delete(h, "retries")
			delete(h, "expires") // a worker drops a task whose time is over
		}
	},
}
