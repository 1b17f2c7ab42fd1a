package dlqformat

// The prefixes of each component's headers.
const (
	connectErrors = "__connect.errors."
	streamsErrors = "__streams.errors."
	shareErrors   = "__dlq.errors."
)

// kafkaConnect is a sink connector with errors.deadletterqueue.context.headers.enable.
var kafkaConnect = library{
	name:     "Kafka Connect",
	prefixes: []string{connectErrors},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		const exception = connectErrors + "exception."
		r := javaFailure(h.last(exception+"class.name"), h.last(exception+"message"), h.last(exception+"stacktrace"))
		r.ID = connectSource(h).id()
		r.Task = h.last(connectErrors + "connector.name")
		return r, h.has(connectErrors + "topic")
	},
	claimOfLetter: kafkaClaim(connectSource),
}

func connectSource(h table) KafkaSource {
	s := decimalSource(h, connectErrors)
	if name := h.last(connectErrors + "connector.name"); name != "" {
		s.Group = "connect-" + name // unless the connector overrides it
	}
	return s
}

// kafkaStreams is an application with errors.dead.letter.queue.topic.name. It does not record its group.
var kafkaStreams = library{
	name:     "Kafka Streams",
	prefixes: []string{streamsErrors},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		r := javaFailure(h.last(streamsErrors+"exception"), h.last(streamsErrors+"message"), h.last(streamsErrors+"stacktrace"))
		r.ID = streamsSource(h).id()
		return r, h.has(streamsErrors + "exception")
	},
	claimOfLetter: kafkaClaim(streamsSource),
}

func streamsSource(h table) KafkaSource { return decimalSource(h, streamsErrors) }

// shareGroup is the broker's own dead letter for a share group.
var shareGroup = library{
	name:     "Kafka share group",
	prefixes: []string{shareErrors},
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		return Record{
			ID: decimalSource(h, shareErrors).id(), Task: h.last(shareErrors + "group"),
			Error: h.last(shareErrors + "message"), Attempts: h.count(shareErrors + "delivery.count"),
		}, h.has(shareErrors + "topic")
	},
	claimOfLetter: func(l DeadLetter) Claim {
		c := decimalSource(l.Headers, shareErrors).claim(l)
		c.named = c.Moved && l.Queue == "dlq."+c.topic // the prefix that Kafka demands by default
		return c
	},
}

func shareGroupRefusal(l DeadLetter) string {
	if table(l.Headers).has(shareErrors+"topic") && len(l.Body) == 0 && l.Key == "" {
		return "it only points to the record that failed: the broker has copied neither its key nor its value; for later failures, " + shareGroupSetting
	}
	return ""
}
