package fingerprint

import "strings"

// Errors must be shortened to fit into headers and screens. A plain cut would keep the frames of a framework and lose
// those of the application, and with them the error's group. So a stack trace is folded instead (fold.go). If that
// still changes the group's title, the title is appended (recorded_titles.go).

const (
	// MaxRead is how much of a long text is searched for frames: half at its beginning, and half at its end.
	MaxRead = 1 << 20

	// minFolded is the least room, in bytes, in which a folded trace says more than the line of its cause.
	minFolded = 400

	cutMark = "\n" + truncationMarker + "\n"
)

// Shorten fits an error text into n bytes. A stack trace loses its libraries' frames first, and keeps its errors, the
// application's frames and its group. Any other text loses its end.
func Shorten(text string, n int) string {
	if len(text) <= n {
		return text
	}
	plainCut := cut(text, max(n, 0))
	if isOneLine(text) {
		return plainCut
	}
	whole := validText(keepEnds(text, MaxRead, cutMark))
	body, recorded := cutRecordedTitles(whole)
	name, body := cutName(body)
	prefix := Named(name, "") // the line with the group's name, if a handler has given one
	trace := rankTrace(body)
	switch {
	case trace == nil:
		return plainCut
	case n-len(prefix) < minFolded:
		return cut(prefix+readCause(body).withSQLUnsorted().summary(maxTitle), max(n, 0))
	}
	// The releases with the first two versions of the rules cut off an error's end, and grouped what was left. So their
	// titles must come from that part. A text that was shortened before already gives those titles as a whole.
	textForFirstTwoRules := validText(plainCut)
	wasShortenedBefore := recorded != (recordedTitles{}) || strings.Contains(body, foldedFramesMark)
	if wasShortenedBefore {
		textForFirstTwoRules = whole
	}
	titles := titlesOf(textForFirstTwoRules, textForFirstTwoRules, whole)
	return prefix + shortenKeepingGroups(prefix, titles, n-len(prefix), trace.foldBytes)
}

// ShortenOutput is like [Shorten], for the output of a user's program or service. The caller will put the result after
// prefix, which therefore counts for the group. A text without frames keeps both of its ends. n must be at least 1,500.
func ShortenOutput(prefix, text string, n int) string {
	if len(text) <= n {
		return text
	}
	shorten := func(n int) string { return keepEndsAndCause(text, n) }
	// The release with the second version of the rules cut the output before it grouped it. The others group all of it.
	titles := titlesOf(prefix+text, prefix+shorten(n), prefix+text)
	if trace := rankTrace(text); trace != nil {
		shorten = trace.foldBytes
	}
	return shortenKeepingGroups(prefix, titles, n, shorten)
}

// titlesOf returns the title under each version of the rules. The first two versions each get their own text, because
// their releases cut errors differently. The later ones share a text.
func titlesOf(textForFirst, textForSecond, textForLater string) recordedTitles {
	r := Read(textForLater)
	return recordedTitles{
		firstRules:   ByRules(firstRules, textForFirst).Title,
		secondRules:  ByRules(secondRules, textForSecond).Title,
		thirdRules:   r.Group(thirdRules).Title,
		fourthRules:  r.Group(fourthRules).Title,
		CurrentRules: r.Group(CurrentRules).Title,
	}
}

// shortenKeepingGroups calls shorten, and appends each of titles that the shortened text no longer gives, as far as
// there is room. The result has at most n bytes. The appended lines take room from the text, which may then lose
// another title. So it repeats until nothing changes.
func shortenKeepingGroups(prefix string, titles recordedTitles, n int, shorten func(n int) string) string {
	var recorded recordedTitles
	for {
		lines := recorded.String()
		short := shorten(n - len(lines))
		parsed := parsedText{text: prefix + short}
		// The third version comes first, because the later ones can share its line. The oldest get the room that is left.
		for _, version := range []int{thirdRules, fourthRules, CurrentRules, secondRules, firstRules} {
			title := titles[version]
			roomLeft := n - len(recorded.String()) - len(titleMarks[version]+title)
			if roomLeft <= minFolded || recorded[version] != "" {
				continue
			}
			titleOfShort := parsed.groupBy(version, nil).withTitle(recorded.titleFor(version)).Title
			if titleOfShort != title {
				recorded[version] = title
			}
		}
		if recorded.String() == lines {
			return short + lines
		}
	}
}

// foldBytes folds the trace into n bytes. One ordinary line may take a seventh of them.
func (t *rankedTrace) foldBytes(n int) string {
	cost := func(text string) int { return len(text) + 1 } // with its line break
	return cut(t.fold(budget{room: n, gapCost: maxGapLine, cost: cost, lineBytes: n / 7, worstRank: rankLibrary}), n)
}

// keepEndsAndCause keeps the beginning and the end of text. If that loses the cause, it puts a summary of the cause
// between them. Release be28898d cut all output this way, so the result must not change.
func keepEndsAndCause(text string, n int) string {
	const maxTail, maxBytesPerError = 64 << 10, 512
	if len(text) > n+maxTail {
		text = cut(text, n) + lastBytes(text, maxTail)
	}
	idOf := func(text string) string { return groupBy(secondRules, text, nil).ID }
	ends := keepEnds(text, n, cutMark)
	originalID := idOf(text)
	if idOf(ends) == originalID {
		return ends
	}
	middle := cutMark + secondVersionRules.read(text).summary(maxBytesPerError) + cutMark
	if withCause := keepEnds(text, n, middle); len(withCause) <= n && idOf(withCause) == originalID {
		return withCause
	}
	return ends
}

// keepEnds returns text if it fits in n bytes. Otherwise it puts middle between as much of the beginning and the end as
// fits.
func keepEnds(text string, n int, middle string) string {
	if len(text) <= n {
		return text
	}
	half := max(n-len(middle), 0) / 2
	return cut(text, half) + middle + lastBytes(text, half)
}

// Excerpt shortens an error to about n lines for display. It always names the cause.
func Excerpt(text string, n int) string {
	text, _ = cutRecordedTitles(keepEnds(text, MaxRead, cutMark))
	if trace := rankTrace(text); trace != nil {
		cost := func(text string) int { return strings.Count(text, "\n") + 1 }
		// Here the budget is in lines.
		return trace.fold(budget{room: n + 1, gapCost: 1, cost: cost, lineBytes: maxTitle, worstRank: rankText})
	}
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	if len(lines) <= n {
		return strings.Join(lines, "\n")
	}
	short := strings.Join(append(lines[:n], truncationMarker), "\n")
	if line := Line(text); !strings.Contains(short, line) {
		return line + "\n" + short
	}
	return short
}

// CauseWithin prepares an error for a plain cut at n bytes. For a longer text of several lines, it returns a summary of
// the cause and its place in the application. It returns text itself if the cut would lose neither: there is no place,
// and the cause is within the first n bytes.
func CauseWithin(text string, n int) string {
	if len(text) <= n || !strings.Contains(text, "\n") {
		return text
	}
	body, _ := cutRecordedTitles(text)
	name, body := cutName(body)
	c := readCause(body).withSQLUnsorted()
	if c.place == "" && strings.Contains(text[:n], c.line) {
		return text
	}
	// The error gets the room that the place leaves, but at least half.
	return Named(name, c.summary(max(n-len(placeMark+c.place), n/2)))
}
