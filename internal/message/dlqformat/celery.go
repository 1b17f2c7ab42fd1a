package dlqformat

// celeryRetryAndExpiryHeaders are the headers that a replay removes: the count of retries, and the time after which a
// worker drops the task.
var celeryRetryAndExpiryHeaders = []string{"retries", "expires"}

// celery is Celery, for Python. It describes a task in headers (its message protocol 2), and rejects the message when
// the task fails. The error goes only to Celery's result backend, so the dead letter has none. On brokers other than
// RabbitMQ, the headers are inside the body: see [celeryEnvelope].
var celery = library{
	name: "Celery",
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		enveloped := !isCeleryTask(h)
		if enveloped {
			h = openCeleryEnvelope(l.Body).headers()
		}
		isTask := h != nil // nil if the body is no envelope of a task either
		return Record{
			ID:             h.text("id"),
			Task:           h.text("task"),
			Attempts:       h.count("retries") + 1,
			Republishes:    !enveloped, // a task without an envelope is on RabbitMQ, where retries use an exchange
			GroupedByQueue: enveloped,  // an earlier release of Holdfast could not read the task in an envelope
		}, isTask
	},
	resetForReplay: func(h table) {
		if h.has("task") { // otherwise these names may be anybody's
			for _, name := range celeryRetryAndExpiryHeaders {
				delete(h, name)
			}
		}
	},
}

// isCeleryTask reports whether h describes a task. It requires a second header of Celery's, because any producer may
// write one named "task".
func isCeleryTask(h table) bool { return h.has("task") && (h.has("argsrepr") || h.has("lang")) }
