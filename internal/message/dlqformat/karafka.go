package dlqformat

// karafka is the dead-letter format of Karafka Pro, for Ruby. It records the source in headers such as source_topic,
// and no error.
//
// Name the queue in a replay from dead_messages. The free edition needs --to-queue. This format comes from its sources,
// and is not tested against a running service.
var karafka = library{
	name: "Karafka",
	read: func(l DeadLetter) (Record, bool) {
		h := table(l.Headers)
		s := karafkaSource(h)
		if s.Topic == "" {
			return Record{}, false
		}
		return Record{ID: s.id(), Task: s.Topic, Attempts: h.count(karafkaPrefix(h) + "attempts")}, true
	},
	claimFromLetter: func(l DeadLetter) Claim {
		c := karafkaSource(l.Headers).withoutGroupIfTopicIsConfigured(l).claim(l)
		if c.Moved { // false if there is no claim
			// Before version 2.5, a dead letter had the source partition as its key, and the real key in this header.
			c.recordKey = table(l.Headers).last("original_key")
		}
		return c
	},
	commonlyNamedHeaders: func(h table, _ Custom) (names []string) {
		if p := karafkaPrefix(h); p != "" {
			for _, name := range []string{"topic", "partition", "offset", "consumer_group", "attempts", "key", "trace_id"} {
				names = append(names, p+name)
			}
		}
		return names
	},
}

// karafkaPrefix returns the prefix of Karafka's headers, or "" unless these are the headers of its dead letter. A
// record that Karafka has only piped to another topic has similar headers, but no attempts.
func karafkaPrefix(h table) string {
	for _, p := range []string{"source_", "original_"} { // the second is from before version 2.5
		if h.has(p+"topic") && h.has(p+"consumer_group") && h.has(p+"attempts") {
			return p
		}
	}
	return ""
}

func karafkaSource(h table) KafkaSource {
	prefix := karafkaPrefix(h)
	if prefix == "" {
		return KafkaSource{}
	}
	s := sourceFromPrefix(h, prefix)
	s.Group = h.last(prefix + "consumer_group")
	return s
}
