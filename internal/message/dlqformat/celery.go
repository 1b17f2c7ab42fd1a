package dlqformat

// celeryLimits are the headers that a replay removes. A worker drops a task whose time is over.
var celeryLimits = []string{"retries", "expires"}

// celery describes a task in its headers (message protocol 2), and rejects it when it
// fails. The error only goes to the result backend.
var celery = library{
	name: "Celery",
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		enveloped := !isCeleryTask(h)
		if enveloped {
			h = openCeleryEnvelope(l.Body).headers()
		}
		isTask := h != nil
		return Record{
			ID:             h.text("id"),
			Task:           h.text("task"),
			Attempts:       h.count("retries") + 1,
			Republishes:    !enveloped, // only RabbitMQ has exchanges, and it needs no envelope
			GroupedByQueue: enveloped,  // an earlier release could not read the task in an envelope
		}, isTask
	},
	renew: func(h table) {
		if h.has("task") { // otherwise these names may be anybody's
			for _, name := range celeryLimits {
				delete(h, name)
			}
		}
	},
}

func isCeleryTask(h table) bool { return h.has("task") && (h.has("argsrepr") || h.has("lang")) }
