package main

// nameMutations break what the name of a queue means in a filter or in sensitive_keys.
var nameMutations = []mutation{
	{
		name: "negated-topic-spares-no-group", part: plans,
		harm: "A discard of NOT queue:TOPIC takes the stored messages of the topic's groups.",
		file: "internal/rules/filter/match.go",
		from: "n.Negated && !n.Wild() && names.IsGroupOf",
		to:   "false && names.IsGroupOf",
		pkg:  "console", test: "TestAPlan_spares_the_groups_of_a_negated_topic",
	},
	{
		name: "negated-topic-spares-no-list", part: verbs,
		harm: "A discard of NOT queue:TOPIC takes the messages of a group that reads the topic in a list.",
		file: "triage/filter_names.go",
		from: "!c.Negated && !n.byTopic",
		to:   "!n.byTopic",
		pkg:  "triage", test: "TestDiscard_spares_the_groups_of_a_negated_topic",
	},
	{
		name: "negated-name-unresolved", part: verbs,
		harm: "A discard takes the queue that its filter leaves out, because that name could not be looked up.",
		file: "triage/filter_names.go",
		from: "c.Negated && err != nil",
		to:   "false && err != nil",
		pkg:  "triage", test: "TestDiscard_spares_a_negated_spelling_even_if_its_lookup_fails",
	},
	{
		name: "secret-list-of-topics-shown", part: store,
		harm: "Secrets are shown although their pattern matches the consumer's list of topics.",
		file: "internal/driver/secretnames/secretnames.go",
		from: "return Match{Spelling: list}, nil",
		to:   "return Match{}, nil",
		pkg:  "internal/driver/secretnames", test: "TestMatch",
	},
}
