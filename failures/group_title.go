package failures

import (
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
)

// A group's title is its error with a # for each value, such as a number or an id. This section prepares a title for
// people. It fills in the values that help, and masks the words that the policy hides.

// headline returns the title for [Group].Headline.
func (g *Group) headline() string {
	const fillRepeated = true
	return g.filledTitle(fillRepeated)
}

// filledTitle puts values back into the title, at a # that has had only one value. It does so if that value is part of
// a type's name. With fillRepeated, it also does so if more than one failure has had the value.
func (g *Group) filledTitle(fillRepeated bool) string {
	var values []fingerprint.Value
	for at := range len(g.Title) {
		if g.Title[at] == '#' {
			values = append(values, fingerprint.Value{At: at})
		}
	}
	// g.Blanks has the values of each #, in order. They may not line up with the title, as when the error itself has a
	// #. They also lack the values of groups that were joined to this one.
	if len(values) != len(g.Blanks) || len(g.Joined) > 0 {
		return spellOutLiteralError(g.Title)
	}
	for i, b := range g.Blanks {
		for text, n := range b.Values {
			isRepeated := fillRepeated && n > 1
			if b.hasOneValue() && (isRepeated || isPackageOfErrorType(g.Title, values[i])) {
				values[i].Text = text
			}
		}
	}
	return spellOutLiteralError(fingerprint.Fill(g.Title, values))
}

var (
	// typePattern matches a type whose package has become a #, as in #.IntegrityError or #.errors.UniqueViolation.
	typePattern    = regexp.MustCompile(`^#\.(errors\.[A-Z]|(\w+\.)*([A-Z]\w*)?(Error|Exception)\b)`)
	statusPattern  = regexp.MustCompile(`^[45]\d\d$`)
	literalPattern = regexp.MustCompile(`: literal_error\b`)
)

// isPackageOfErrorType reports whether a # stands for the package of an error's type, as in sqlite3.IntegrityError.
// Such a value is no personal data, so anybody may see it.
func isPackageOfErrorType(title string, v fingerprint.Value) bool {
	return v.At < len(title) && typePattern.MatchString(title[v.At:])
}

// beginsWithStatus reports whether v is an HTTP status with which all of the group's errors begin. That is no personal
// data either.
func (g *Group) beginsWithStatus(v fingerprint.Value) bool {
	isLeadingStatus := v.At == 0 && statusPattern.MatchString(v.Text)
	return isLeadingStatus && len(g.Blanks) > 0 && g.Blanks[0].hasOneValue()
}

// spellOutLiteralError spells out literal_error, a code of Python's pydantic that does not explain itself.
func spellOutLiteralError(title string) string {
	return literalPattern.ReplaceAllString(title, ": not an allowed value")
}

// maskTitles takes credentials and hidden values out of titles that are about to be shown. [maskGroups] has masked the
// stored titles, but a new rule for hiding must act at once. Only a message shows which words are hidden, so maskTitles
// reads a recent one of each group. It skips a group's own messages if they are large, because the console's pages
// refresh themselves.
func maskTitles(t *tx, groups []Group) {
	if len(groups) == 0 {
		return
	}
	hide := loadPolicy(t).Hide
	if t.rereading() { // the stored titles may lack the current masking, until a server has read the messages again
		for i := range groups {
			groups[i].maskUntilReread(t, hide)
		}
	}
	for i := range groups {
		groups[i].maskCredentials()
	}
	if !hide.hasRules() {
		return
	}
	for i := range groups {
		sample := queryColumn[int64](t, `SELECT seq FROM {messages} WHERE seq = ANY($1) AND weight <= $2 ORDER BY seq DESC LIMIT 1`,
			newestOfGroup(t, groups[i].titleGroupID, 1), maxListedBody)
		if len(sample) == 0 && len(groups[i].Joined) > 0 { // a pattern's group has its messages in the joined groups
			sample = newestOfGroup(t, groups[i].Joined[0], 1)
		}
		groups[i].maskTitle(hide.rules(), loadMessages(t, sample))
	}
}

// maskTitle takes the hidden values of these messages out of Title and Headline.
func (g *Group) maskTitle(rules redact.Rules, sample []storedMessage) {
	for _, m := range sample {
		shown := masked.Of(rules, m.Stored)
		for _, title := range []*string{&g.Title, &g.Headline} {
			labels, text := g.cutPartLabels(*title)
			*title = labels + shown.Mask(text)
		}
	}
}

// newestOfGroup returns the numbers of the newest n messages in each [stateBucket] of a group, highest first. It leaves
// out joined groups.
func newestOfGroup(t *tx, id string, n int) (seqs []int64) {
	var buckets []stateBucket
	var b stateBucket
	t.Each(`SELECT t.bin, t.state FROM {bins} b JOIN {tallies} t ON t.bin = b.id WHERE b.group_id = $1 AND t.state = ANY($2) AND t.n > 0`,
		sqlArgs{id, stateNames(States())}, sqlArgs{&b.bin, (*string)(&b.state)}, func() { buckets = append(buckets, b) })
	for _, b := range buckets {
		seqs = append(seqs, queryColumn[int64](t, `SELECT seq FROM {states} WHERE bin = $1 AND state = $2 ORDER BY -seq LIMIT $3`, b.bin, string(b.state), n)...)
	}
	return descending(seqs)
}

// notifiedTitle returns a group's title for logs and webhooks, which reach people who may not see errors. It has no
// hidden values, and each # stays, unless it stands for a type's package or an HTTP status. A part of a split shows the
// value of its field. The title is empty if the group has no message left by which to mask it.
func notifiedTitle(t *tx, id string) string {
	const sampleSize = 20
	found := []Group{{ID: id}}
	describeGroups(t, found)
	maskTitles(t, found)
	g := &found[0]
	rules := loadPolicy(t).Hide.rules()
	// Sample the group that gave the title, and fill up with one message from each bucket of the joined groups.
	ofTitleGroup := newestOfGroup(t, g.titleGroupID, sampleSize)
	seqs := slices.Clone(ofTitleGroup)
	for _, joined := range g.Joined {
		if len(seqs) < sampleSize {
			seqs = append(seqs, newestOfGroup(t, joined, 1)...)
		}
	}
	sample, _ := loadBatch(t, seqs)
	if len(sample) == 0 {
		return ""
	}
	// The sample has the lowest number first.
	newest := parseMessages(sample[len(sample)-1:])[0]
	// If the group that gave the title has no message left, nothing shows which of its words are hidden. Use the title
	// of a joined group's message then. A title that is just that one with more # in it can stay.
	if len(ofTitleGroup) == 0 && !slices.Contains(fingerprint.Patterns(newest.group.Title), fingerprint.Pattern(g.Title)) {
		g.Title = sanitize(newest.group.Title, maxLine)
	}
	if g.Title == newest.group.Title {
		mayBePersonal := func(v fingerprint.Value) bool { return !isPackageOfErrorType(g.Title, v) && !g.beginsWithStatus(v) }
		harmless := slices.DeleteFunc(slices.Clone(newest.group.Values), mayBePersonal)
		g.Title = fingerprint.Fill(g.Title, harmless)
	}
	g.Title = spellOutLiteralError(g.Title)
	g.maskTitle(rules, sample)
	if !g.hasOneFieldValue() {
		return fingerprint.ShortTitle(g.Title)
	}
	row, _ := newest.fieldValues(rules)
	return fingerprint.ShortTitle(g.titleWithValues(row))
}
