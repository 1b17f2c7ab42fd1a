package failures

import (
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
)

// headline fills each # of the title for which several failures have had one and the same value.
func (g *Group) headline() string { return g.filledTitle(true) }

// filledTitle fills each # that is part of a type's name, and with shared also those that [Group.headline] fills.
func (g *Group) filledTitle(shared bool) string {
	var values []fingerprint.Value
	for at := range len(g.Title) {
		if g.Title[at] == '#' {
			values = append(values, fingerprint.Value{At: at})
		}
	}
	if len(values) != len(g.Blanks) || len(g.Joined) > 0 { // the error itself has a #, or other groups have other values
		return plainTitle(g.Title)
	}
	for i, b := range g.Blanks {
		for text, n := range b.Values {
			if len(b.Values) == 1 && !b.Many && (shared && n > 1 || namesType(g.Title, values[i])) {
				values[i].Text = text
			}
		}
	}
	return plainTitle(fingerprint.Fill(g.Title, values))
}

var (
	typePattern    = regexp.MustCompile(`^#\.(errors\.[A-Z]|(\w+\.)*([A-Z]\w*)?(Error|Exception)\b)`)
	statusPattern  = regexp.MustCompile(`^[45]\d\d$`)
	literalPattern = regexp.MustCompile(`: literal_error\b`)
)

// namesType reports whether a # stands for the package of an error's type, as in sqlite3.IntegrityError. That is nobody's data.
func namesType(title string, v fingerprint.Value) bool {
	return v.At < len(title) && typePattern.MatchString(title[v.At:])
}

// beginsWithStatus reports whether all of the group's errors begin with one HTTP status. That is nobody's data either.
func (g *Group) beginsWithStatus(v fingerprint.Value) bool {
	return v.At == 0 && statusPattern.MatchString(v.Text) && len(g.Blanks) > 0 && len(g.Blanks[0].Values) == 1 && !g.Blanks[0].Many
}

// plainTitle spells out a code of pydantic that does not explain itself.
func plainTitle(title string) string {
	return literalPattern.ReplaceAllString(title, ": not an allowed value")
}

// maskTitles adds to [maskGroups], so that a new rule acts at once. Pages are fetched again and again, so it reads one
// small message of each group.
func maskTitles(t *tx, groups []Group) {
	if len(groups) == 0 {
		return
	}
	hide := loadPolicy(t).Hide
	if t.mayBeUnmasked() {
		for i := range groups {
			groups[i].maskUnread(t, hide)
		}
	}
	for i := range groups {
		groups[i].maskCredentials()
	}
	if !hide.hasRules() {
		return
	}
	for i := range groups {
		small := queryColumn[int64](t, `SELECT seq FROM {messages} WHERE seq = ANY($1) AND weight <= $2 ORDER BY seq DESC LIMIT 1`,
			newestOfGroup(t, groups[i].titleOf, 1), maxListedBody)
		if len(small) == 0 && len(groups[i].Joined) > 0 {
			small = newestOfGroup(t, groups[i].Joined[0], 1)
		}
		groups[i].maskTitle(hide.rules(), loadMessages(t, small))
	}
}

func (g *Group) maskTitle(rules redact.Rules, sample []storedMessage) {
	for _, m := range sample {
		shown := masked.Of(rules, m.Stored)
		for _, title := range []*string{&g.Title, &g.Headline} {
			labels, text := g.cutPartLabels(*title)
			*title = labels + shown.Mask(text)
		}
	}
}

// newestOfGroup returns the newest n messages of each bucket of a group, without those of joined groups. The newest comes first.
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

// notifiedTitle is the title for logs and webhooks, which reach people who cannot see error texts. It has neither
// hidden values nor those behind its placeholders.
func notifiedTitle(t *tx, id string) string {
	const compared = 20
	found := []Group{{ID: id}}
	describeGroups(t, found)
	maskTitles(t, found)
	g, rules := &found[0], loadPolicy(t).Hide.rules()
	own := newestOfGroup(t, g.titleOf, compared)
	seqs := slices.Clone(own)
	for _, joined := range g.Joined {
		if len(seqs) < compared {
			seqs = append(seqs, newestOfGroup(t, joined, 1)...)
		}
	}
	sample, _ := loadBatch(t, seqs)
	if len(sample) == 0 {
		return ""
	}
	newest := parseMessages(sample[len(sample)-1:])[0]
	if len(own) == 0 && !slices.Contains(fingerprint.Patterns(newest.group.Title), fingerprint.Pattern(g.Title)) {
		g.Title = sanitize(newest.group.Title, maxLine) // nothing says any more which words of its own title were hidden
	}
	if g.Title == newest.group.Title {
		harmless := slices.DeleteFunc(slices.Clone(newest.group.Values), func(v fingerprint.Value) bool { return !namesType(g.Title, v) && !g.beginsWithStatus(v) })
		g.Title = fingerprint.Fill(g.Title, harmless)
	}
	g.Title = plainTitle(g.Title)
	g.maskTitle(rules, sample)
	if !g.hasOneValue() {
		return fingerprint.ShortTitle(g.Title)
	}
	row, _ := newest.fieldValues(rules)
	return fingerprint.ShortTitle(g.titleWithValues(row))
}
