package failures

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file fills in a [Group] for people: its title, an example, and its times, histograms and notes. Start at
// [describeGroups].

// describeGroups fills in what does not depend on a filter. Each group needs only its ID. The titles still need
// [maskTitles].
func describeGroups(t *tx, groups []Group) {
	if len(groups) == 0 {
		return
	}
	byID := map[string]*Group{}
	byBin := map[int64][]*Group{}        // for each [bin] that the caller may see: its group, and its team's share
	binsByID := map[string][]*namedBin{} // all bins of each group
	for i := range groups {
		byID[groups[i].ID] = &groups[i]
	}
	ids := slices.Sorted(maps.Keys(byID))
	for _, b := range binsOfGroups(t, ids...) {
		binsByID[b.root] = append(binsByID[b.root], b)
		if t.scope.has(b.source()) {
			byBin[b.id] = byID[b.root].withTeamShare(t, b)
		}
		for _, g := range byBin[b.id] {
			g.addBin(b)
		}
	}
	var records map[string]*groupRecord
	var notes map[string]groupNotes
	t.Together(
		func() { addHistograms(t, byBin) },
		func() { records = groupsByID(t, ids) },
		func() {
			if t.hasTeams() {
				notes = loadSettings[groupNotes](t, notesKeys(ids)...)
			}
		})
	for id, record := range records {
		g := byID[id]
		g.describe(t, record, binsByID[id])
		g.setEmptiedAt(record)
		if t.hasTeams() {
			teamNotes := notes[failuredb.PrefixNotes+id].withNotesBeforeTeams(t, record, binsByID[id])
			g.describeTeams(t, teamNotes)
		} else {
			g.Notes = record.Notes
			g.setFlags(t.Now)
		}
	}
}

// addHistograms adds the recent failures of each bin to Hours and Minutes of its groups.
func addHistograms(t *tx, byBin map[int64][]*Group) {
	var bin, age, n int64 // an age of 0 is the current hour or minute
	var unit string
	t.Each(`SELECT 'hour', bin, $2 - hour, n FROM {hours} WHERE bin = ANY($1) AND hour <= $2 AND hour > $3
		UNION ALL SELECT 'minute', bin, $4 - minute, n FROM {minutes} WHERE bin = ANY($1) AND minute <= $4 AND minute > $5`,
		sqlArgs{slices.Sorted(maps.Keys(byBin)), hourOf(t.Now), hourOf(t.Now) - hoursShown, minuteOf(t.Now), minuteOf(t.Now) - minutesShown},
		sqlArgs{&unit, &bin, &age, &n}, func() {
			for _, g := range byBin[bin] {
				if unit == "hour" {
					g.Hours[hoursShown-1-age] += n
				} else {
					g.Minutes[minutesShown-1-age] += n
				}
			}
		})
}

// describe fills in the title, the values behind each # of it, and the splits.
func (g *Group) describe(t *tx, record *groupRecord, bins []*namedBin) {
	g.Undated = record.Undated || anyUndated(t, g.Joined)
	// The values behind each # may come from any of the group's queues, so only a caller who sees them all gets them.
	if t.scope.hasAll(sourcesOf(bins)) {
		g.Blanks = record.Blanks
	} else if t.hasTeams() {
		record = g.recordVisibleToTeam(t, record, bins)
	}
	g.Title = record.shownTitle()
	g.titleGroupID = record.ID
	g.Split = record.Split
	g.Headline = g.headline()
	g.Hint = fingerprint.StockPageHint(record.unsplitTitle())
	g.PartBy = record.PartBy
	g.splitAt = record.SplitAt
	if record.hasSeparateParts(t) { // it was split by a field, and not all parts were joined to it again
		g.SplitBy = record.ByField.Field
	}
}

// recordVisibleToTeam returns the group whose title a team may see. That is usually root, the group to which the others
// were joined. But root's error may have occurred only in other teams' queues. Then the team gets the title of a joined
// group from its own queues, unless root's title is just that title with more # in it.
func (g *Group) recordVisibleToTeam(t *tx, root *groupRecord, bins []*namedBin) *groupRecord {
	isVisibleBinOfRoot := func(b *namedBin) bool { return b.group == root.ID && t.scope.has(b.source()) }
	if len(g.Joined) == 0 || slices.ContainsFunc(bins, isVisibleBinOfRoot) {
		return root
	}
	id := slices.Min(g.Joined) // Joined has only visible groups; the lowest id makes the choice repeatable
	visible := groupsByID(t, []string{id})[id]
	if visible == nil || slices.Contains(fingerprint.Patterns(visible.Title), fingerprint.Pattern(root.Title)) {
		return root
	}
	return visible
}

// setFlags sets New, Muted, Back and Growing. The group must already have its notes.
func (g *Group) setFlags(now time.Time) {
	g.New = now.Sub(g.FirstAt) < day
	g.Muted = now.Before(g.MutedUntil)
	failedSinceCleared := !g.clearedAt().IsZero() && g.LastAt.After(g.clearedAt())
	g.Back = g.waitsAgainAfterEmptied() || failedSinceCleared

	const minGrowing = 10
	lastTwoHours := g.Hours[hoursShown-2] + g.Hours[hoursShown-1]
	twoHoursBefore := g.Hours[hoursShown-4] + g.Hours[hoursShown-3]
	g.Growing = lastTwoHours >= max(minGrowing, 2*twoHoursBefore)
}

// anyUndated reports whether one of these groups has a message without a time of failure. It checks only the first few,
// because thousands of groups may be joined to one.
func anyUndated(t *tx, ids []string) bool {
	if len(ids) == 0 {
		return false
	}
	const maxChecked = Samples
	for _, g := range groupsByID(t, ids[:min(len(ids), maxChecked)]) {
		if g.Undated {
			return true
		}
	}
	return false
}

// addBin extends the group's times, releases and Joined by one of its bins.
func (g *Group) addBin(b *namedBin) {
	g.visibleBins = append(g.visibleBins, b.id)
	all := Span{g.FirstAt, g.LastAt, g.FirstRelease, g.LastRelease}.extendedBy(&b.bin)
	g.FirstAt = all.FirstAt
	g.LastAt = all.LastAt
	g.FirstRelease = all.FirstRelease
	g.LastRelease = all.LastRelease
	if span, matches := g.Spans[b.source()]; matches {
		g.Spans[b.source()] = span.extendedBy(&b.bin)
	}
	if g.madeAt.IsZero() || b.madeAt.Before(g.madeAt) {
		g.madeAt = b.madeAt
	}
	if b.group != g.ID && !oneOf(b.group, g.Joined...) {
		g.Joined = append(g.Joined, b.group)
	}
}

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

// A group's title may say little. This section then reads one of its messages, to add an example of the error, or a
// hint on how the service can record a better one.

// addExamples sets Example for each group whose headline is mostly #. Examples are not stored, so that none outlives
// its message or misses a new rule for hiding.
func addExamples(t *tx, groups []Group) {
	for i := range groups {
		g := &groups[i]
		if !fingerprint.NeedsExample(g.Headline) {
			continue
		}
		for _, m := range g.sampleMessage(t) {
			shown := masked.Of(loadPolicy(t).Hide.rules(), m.Stored)
			g.Example = fingerprint.Example(shown.Line(triage.Failure(m.Stored)))
		}
	}
}

// maxHintedGroups bounds the messages that a list reads for hints, because a CSV file lists all groups.
const maxHintedGroups = 20

// addErrorlessHints says, for the first groups of a list that have no error, how their service can record one.
func addErrorlessHints(t *tx, groups []Group) {
	for i := range min(len(groups), maxHintedGroups) {
		if fingerprint.IsErrorless(groups[i].Title) {
			groups[i].addSettingHint(t)
		}
	}
}

// addSettingHint sets Hint to the setting with which the service's library would record more of its errors. A group
// needs no hint if Holdfast's own consumers have parked all its messages, or if its title already says where the error
// happened.
func (g *Group) addSettingHint(t *tx) {
	allParkedByHoldfast := g.Reasons["dead_lettered"]+g.Reasons["other"] == 0
	if allParkedByHoldfast || fingerprint.Place(g.Title) != "" {
		return
	}
	for _, m := range g.sampleMessage(t) {
		letter := dlqformat.DeadLetter{Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body, Custom: m.Message.Formats.Custom()}
		g.Hint = cmp.Or(g.Hint, dlqformat.SettingHint(letter, m.DeadLettered))
	}
}

// sampleMessage returns at most one recent, small message of the group, from a queue that the caller may see. It takes
// the newest message from each of a few buckets (see [stateBucket]), and returns the newest of those that is small.
func (g *Group) sampleMessage(t *tx) []storedMessage {
	const maxBuckets = Samples
	newest := queryColumn[int64](t, `SELECT COALESCE((SELECT seq FROM {states} s WHERE s.bin = t.bin AND s.state = t.state ORDER BY -seq LIMIT 1), 0)
		FROM {tallies} t WHERE t.bin = ANY($1) AND t.state = ANY($2) AND t.n > 0 ORDER BY t.bin DESC LIMIT $3`, g.visibleBins, stateNames(States()), maxBuckets)
	return loadMessages(t, queryColumn[int64](t, `SELECT seq FROM {messages} WHERE seq = ANY($1) AND weight <= $2 ORDER BY seq DESC LIMIT 1`, newest, maxListedBody))
}
