package textfmt

import (
	"regexp"
	"slices"
	"strings"
)

var (
	// flagAndGap fits a flag and what parts it from its value, in a line or in a printed list.
	flagAndGap = regexp.MustCompile(`^(-[\w-]{1,40})(?:\\*["'], *(b?\\*["'])|[ =] *(\\*["'])?)`)
	// flagProse is what follows a flag in a usage text or a complaint.
	flagProse = regexp.MustCompile(`^(?:[-<\[{(|]|\$[A-Z{(]|(?:PASSWORD|TOKEN|KEY|string|is|was|has|must|can|cannot|not|requires|required|needs|` +
		`expects|missing|flag|option|argument|and|or|to|with|for|on|in|if|when|instead)$)`)
)

// findInCommands finds the values of flags such as --password, and the password in curl's -u.
func findInCommands(text, lower string) (spans []Span) {
	curl := strings.Index(lower, "curl")
	done := 0
	for at := range indexes(text, "-") {
		if at < done || !endsWithGap(text[:at]) {
			continue
		}
		flag := flagAndGap.FindStringSubmatch(text[at:])
		if flag == nil {
			continue
		}
		isLogin := isLoginFlag(flag[1], 0 <= curl && curl < at)
		if !isLogin && (!isCredentialFlag(lower[at:at+len(flag[1])]) || flag[0][len(flag[1])] == '=') { // findNamed reads that
			continue
		}
		start := at + len(flag[0])
		value := argumentText(text[start:], strings.TrimPrefix(flag[2]+flag[3], "b"))
		done = start + len(value)
		if isLogin {
			_, value, _ = strings.Cut(value, ":")
		}
		if isLogin || !flagProse.MatchString(value) {
			spans = append(spans, Span{done - len(value), done})
		}
	}
	return spans
}

func endsWithGap(text string) bool {
	return text == "" || strings.Contains(" \t\n\"'[", text[len(text)-1:]) || strings.HasSuffix(text, `\n`)
}

// isLoginFlag is only for curl: elsewhere, such a flag may name a user and a group.
func isLoginFlag(flag string, afterCurl bool) bool {
	return afterCurl && slices.Contains([]string{"-u", "-U", "--user", "--proxy-user"}, flag)
}

func isCredentialFlag(flag string) bool {
	if strings.HasPrefix(flag, "--no-") || strings.HasPrefix(flag, "--ask-") {
		return false
	}
	return endsInCredentialName(flag)
}

func argumentText(text, quote string) string {
	if quote != "" {
		return quotedText(text, quote)
	}
	return bareText(text)
}

var (
	// afterCookie fits what stands between the header's name and its first cookie. Its groups are a bracket and a quote.
	afterCookie = regexp.MustCompile(`^(?:\\*["']\]? ?(?:=>|[:=,])|[:=]) ?(\[\s*)?(?:b?(\\*["']))?`)
	firstCookie = regexp.MustCompile(`^[\w.$%-]+=`)
	bareCookies = regexp.MustCompile(`^[^\s;]+(?:; ?[^\s;]+)*`)
	cookiePair  = regexp.MustCompile(`([\w.$%-]+)=(?:\\*")?([^\s;,"'\\<)\]}]+)`)

	cookieAttributes = []string{"path", "domain", "expires", "max-age", "samesite", "priority", "version"}
)

// findCookies finds the values in a printed Cookie or Set-Cookie header.
func findCookies(text, lower string) (spans []Span) {
	done := 0
	for at := range indexes(lower, "cookie") {
		if at < done {
			continue
		}
		start := at + len("cookie")
		sign := afterCookie.FindStringSubmatch(text[start:])
		if sign == nil || !firstCookie.MatchString(text[start+len(sign[0]):]) {
			continue
		}
		start += len(sign[0])
		done = start + len(cookieText(text[start:], sign[1] != "", sign[2]))
		for _, pair := range cookiePair.FindAllStringSubmatchIndex(text[start:done], -1) {
			if !slices.Contains(cookieAttributes, lower[start+pair[2]:start+pair[3]]) {
				spans = append(spans, Span{start + pair[4], start + pair[5]})
			}
		}
	}
	return spans
}

func cookieText(text string, inList bool, quote string) string {
	switch {
	case inList:
		list, _, _ := strings.Cut(text, "]")
		return list
	case quote != "":
		return quotedText(text, quote)
	}
	return bareCookies.FindString(text)
}

// secretElement needs the closing tag, which a placeholder such as <password> lacks.
var secretElement = regexp.MustCompile(`<[\w.:-]*(?:password|passwd|passphrase|secret|apikey)(?:\s[^<>]*[^<>/])?>\s*(?:<!\[cdata\[)?([^<\s][^<]*?)(?:\]\]>)?\s*<(?:/|$)`)

// findInElements finds the text of XML elements such as Password.
func findInElements(lower string) []Span {
	if !strings.Contains(lower, "<") {
		return nil
	}
	return slices.DeleteFunc(findGroups(secretElement, lower), func(s Span) bool { return s.of(lower) == "true" || s.of(lower) == "false" })
}
