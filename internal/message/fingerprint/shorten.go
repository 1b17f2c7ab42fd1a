package fingerprint

import "strings"

const (
	// MaxRead is how much of a long text is searched for frames: half at its beginning, and half at its end.
	MaxRead = 1 << 20

	// minFolded is the least room in which a folded trace says more than the line of its cause.
	minFolded = 400

	cutMark = "\n" + truncationMarker + "\n"
)

// Shorten fits an error text into n bytes. A stack trace loses its libraries' frames first, and keeps its errors, the
// application's frames and its group. Any other text loses its end.
func Shorten(text string, n int) string {
	if len(text) <= n {
		return text
	}
	head := cut(text, max(n, 0))
	if isOneLine(text) {
		return head
	}
	whole := validText(keepEnds(text, MaxRead, cutMark))
	body, recorded := cutRecordedTitles(whole)
	name, body := cutName(body)
	prefix := Named(name, "")
	trace := rankTrace(body)
	switch {
	case trace == nil:
		return head
	case n-len(prefix) < minFolded:
		return cut(prefix+readCurrent(body).readable().summary(maxTitle), max(n, 0))
	}
	formerly := validText(head)
	wasShortenedBefore := recorded != (recordedTitles{}) || strings.Contains(body, foldedFrames)
	if wasShortenedBefore {
		formerly = whole
	}
	titles := titlesOf(formerly, formerly, whole)
	return prefix + keepingGroups(prefix, titles, n-len(prefix), trace.foldBytes)
}

// ShortenOutput is [Shorten] for a service's output, which the caller will put after prefix. A text without frames keeps
// both ends. n must be at least 1,500.
func ShortenOutput(prefix, text string, n int) string {
	if len(text) <= n {
		return text
	}
	shorten := func(n int) string { return keepEndsAndCause(text, n) }
	titles := titlesOf(prefix+text, prefix+shorten(n), prefix+text)
	if trace := rankTrace(text); trace != nil {
		shorten = trace.foldBytes
	}
	return keepingGroups(prefix, titles, n, shorten)
}

// titlesOf takes the part of a text from which each version of the rules gets the group.
func titlesOf(first, second, current string) recordedTitles {
	r := Read(current)
	return recordedTitles{
		firstRules:   ByRules(firstRules, first).Title,
		secondRules:  ByRules(secondRules, second).Title,
		thirdRules:   r.Group(thirdRules).Title,
		fourthRules:  r.Group(fourthRules).Title,
		CurrentRules: r.Group(CurrentRules).Title,
	}
}

// keepingGroups shortens a text, and records each title that it has lost by that, as far as there is room.
func keepingGroups(prefix string, titles recordedTitles, n int, shorten func(n int) string) string {
	var recorded recordedTitles
	for {
		lines := recorded.String()
		short := shorten(n - len(lines))
		parsed := parsedText{text: prefix + short}
		for _, version := range []int{thirdRules, fourthRules, CurrentRules, secondRules, firstRules} {
			title := titles[version]
			roomLeft := n - len(recorded.String()) - len(titleMarks[version]+title)
			if roomLeft <= minFolded || recorded[version] != "" {
				continue
			}
			titleOfShort := parsed.groupBy(version, nil).withTitle(recorded.of(version)).Title
			if titleOfShort != title {
				recorded[version] = title
			}
		}
		if recorded.String() == lines {
			return short + lines
		}
	}
}

func (t *rankedTrace) foldBytes(n int) string {
	cost := func(text string) int { return len(text) + 1 }
	return cut(t.fold(budget{room: n, gapCost: maxGapLine, cost: cost, lineBytes: n / 7, worstRank: rankLibrary}), n)
}

// keepEndsAndCause also keeps a summary if the cause lies between the ends. Release be28898d cut all output this way,
// so the result must not change.
func keepEndsAndCause(text string, n int) string {
	const searched, mostPerError = 64 << 10, 512
	if len(text) > n+searched {
		text = cut(text, n) + lastBytes(text, searched)
	}
	id := func(text string) string { return groupBy(secondRules, text, nil).ID }
	ends := keepEnds(text, n, cutMark)
	group := id(text)
	if id(ends) == group {
		return ends
	}
	middle := cutMark + formerRules.read(text).summary(mostPerError) + cutMark
	if withCause := keepEnds(text, n, middle); len(withCause) <= n && id(withCause) == group {
		return withCause
	}
	return ends
}

// keepEnds puts middle between as much of the beginning and the end as fits in n bytes.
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

// CauseWithin returns text if it fits in n bytes. Of a longer one with several lines, it returns the cause and its place,
// unless the first n bytes have all that.
func CauseWithin(text string, n int) string {
	if len(text) <= n || !strings.Contains(text, "\n") {
		return text
	}
	body, _ := cutRecordedTitles(text)
	name, body := cutName(body)
	c := readCurrent(body).readable()
	if c.place == "" && strings.Contains(text[:n], c.line) {
		return text
	}
	return Named(name, c.summary(max(n-len(placeMark+c.place), n/2)))
}
