package dlqformat

// karafka is the dead-letter queue of Karafka Pro. It records no error.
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
	claimOfLetter: func(l DeadLetter) Claim {
		c := karafkaSource(l.Headers).unlessNamed(l.Headers).claim(l)
		if c.Moved {
			c.recordKey = table(l.Headers).last("original_key") // before 2.5, the letter's own key was its partition
		}
		return c
	},
	added: func(h table) (names []string) {
		if p := karafkaPrefix(h); p != "" {
			for _, name := range []string{"topic", "partition", "offset", "consumer_group", "attempts", "key", "trace_id"} {
				names = append(names, p+name)
			}
		}
		return names
	},
}

// karafkaPrefix returns "" for anybody else's record. One that Karafka has only piped to another topic has no attempts.
func karafkaPrefix(h table) string {
	for _, p := range []string{"source_", "original_"} { // the second before 2.5
		if h.has(p+"topic") && h.has(p+"consumer_group") && h.has(p+"attempts") {
			return p
		}
	}
	return ""
}

func karafkaSource(h table) KafkaSource {
	p := karafkaPrefix(h)
	if p == "" {
		return KafkaSource{}
	}
	s := decimalSource(h, p)
	s.Group = h.last(p + "consumer_group")
	return s
}
