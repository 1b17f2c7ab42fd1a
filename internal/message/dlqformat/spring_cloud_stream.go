package dlqformat

import "strings"

// springCloudStream is Spring Cloud Stream on Kafka, with the setting `enableDlq`. Its group is known only if the dead
// letters are in `error.TOPIC.GROUP`. On RabbitMQ it writes the headers of Spring AMQP.
var springCloudStream = library{
	name: "Spring Cloud Stream",
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		s := cloudStreamSource(h)
		if s.Topic == "" {
			return Record{}, false
		}
		r := javaFailure(h.last("x-exception-fqcn"), h.last("x-exception-message"), h.last("x-exception-stacktrace"))
		r.ID = s.id()
		r.Task = springMessageClass(h)
		return r, true
	},
	claimFromLetter: func(l DeadLetter) Claim {
		s := cloudStreamSource(l.Headers)
		// No header has the group. It shows only in the dead-letter topic's default name, error.TOPIC.GROUP.
		group, hasDefaultName := strings.CutPrefix(l.Queue, "error."+s.Topic+".")
		if hasDefaultName {
			s.Group = group
		}
		c := s.withoutGroupIfTopicIsConfigured(l).claim(l)
		c.confirmedByName = c.Moved && hasDefaultName // Moved is false if there is no claim
		return c
	},
	payload: springPayload,
	commonlyNamedHeaders: func(h table, _ Custom) []string {
		if cloudStreamSource(h).Topic == "" {
			return nil
		}
		return []string{
			"x-exception-fqcn", "x-original-topic", "x-original-partition", "x-original-offset",
			"x-original-timestamp", "x-original-timestamp-type",
		}
	},
}

// cloudStreamSource requires x-exception-fqcn (the exception's class), because users' own code also writes
// x-original-topic.
func cloudStreamSource(h table) KafkaSource {
	if !h.has("x-exception-fqcn") {
		return KafkaSource{}
	}
	return sourceFromTopicHeader(h, "x-original-topic")
}
