package main

var leadMutations = []mutation{
	{
		name: "lead-from-any-field", part: verbs,
		harm: "parked shows a value of a field about a person, such as user.status.",
		file: "internal/operations/columns/lead.go",
		from: "return !slices.Contains(kindWords, word) && !slices.Contains(neutralWords, word)",
		to:   "return word == \"\"",
		pkg:  "internal/operations/columns", test: "TestLead_shows_only_a_plain_word_of_a_known_field",
	},
	{
		name: "lead-of-any-value", part: verbs,
		harm: "parked shows a mail address or a token that most dead letters share.",
		file: "internal/operations/columns/lead.go",
		from: "if !isPlainWord(value) {",
		to:   "if !Visible(value) {",
		pkg:  "internal/operations/columns", test: "TestLead_shows_only_a_plain_word_of_a_known_field",
	},
	{
		name: "lead-ignores-masks", part: verbs,
		harm: "parked shows a hidden value, or one of a secret message, as the lead of its group.",
		file: "internal/cli/groupblock/leads.go",
		from: "group.counter.Add(hiding.Columns(m, e))",
		to:   "group.counter.Add(new(cmdutil.Hiding).Columns(m, e))",
		pkg:  "internal/cli", test: "TestLead_on_the_broker",
	},
	{
		name: "lead-repeats-hidden-value", part: verbs,
		harm: "parked shows a hidden value, because a field such as type repeats it.",
		file: "internal/operations/columns/row.go",
		from: "maskHiddenCopies(row, shown.Masker)",
		to:   "maskHiddenCopies(Row{}, shown.Masker)",
		pkg:  "internal/cli", test: "TestLead_is_no_copy_of_a_hidden_value/database",
	},
	{
		name: "lead-trusts-masked-message", part: verbs,
		harm: "Through a console, parked shows a copy of a value that the console has hidden.",
		file: "internal/cli/groupblock/leads.go",
		from: "group.isWithheld = true",
		to:   "group.isWithheld = false",
		pkg:  "internal/cli", test: "TestLead_is_no_copy_of_a_hidden_value/console",
	},
	{
		name: "stored-lead-ignores-configuration", part: verbs,
		harm: "On a store's database, parked shows a value that HOLDFAST_CONFIG hides.",
		file: "internal/cli/storesession/hiding.go",
		from: "if s.Remote() {\n\t\treturn s.Messages.Fields",
		to:   "if s != nil {\n\t\treturn s.Messages.Fields",
		pkg:  "internal/cli", test: "TestLead_in_the_store/database",
	},
}
