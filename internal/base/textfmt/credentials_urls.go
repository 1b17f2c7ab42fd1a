package textfmt

import (
	"regexp"
	"slices"
	"strings"
)

// findInURLs finds the credentials of URLs, apart from those in a query.
func findInURLs(text string) []Span {
	return slices.Concat(findURLPasswords(text), findInLogins(text), findInWebhooks(text))
}

var (
	// looseLogin fits a password with a /, ? or # that should have been percent-encoded. Its groups are the user, the
	// password, and the port of the host.
	looseLogin = regexp.MustCompile(`^([^\s:/?#"'@\[\\<>]*):([^\s"'@\\<>/?#]*[/?#][^\s"'@\\<>]*(?:@[^\s/?#"',;<>]*)?)@[\w\[][\w.-]*(:\d{2,5}\b)?`)
	// loginWithFragment fits a password with an @ and then a #, which would otherwise be a host and its fragment.
	loginWithFragment = regexp.MustCompile(`^[^\s:/?#"'@]*:([^\s/?#"'@]*@[^\s/?#"'@]*#[^\s"'@]*)@\w`)
	// port also fits what a template or an unset variable leaves in its place.
	port = regexp.MustCompile(`(?i)^(?:\d{1,5}\b|(?:port|undefined|null|none|nan|%[sdv]|\$[a-z_]+|#|\*)(?:/|$)|\$?\{)`)

	loginName   = regexp.MustCompile(`^([\w-]+)(?::[^\s/@"']*)?@`)
	tokenPrefix = regexp.MustCompile(`^(?:gh[pousr]_|github_pat_|glpat-)`)
	longRun     = regexp.MustCompile(`[a-zA-Z\d]{20,}`)
)

// findInLogins reads each URL only up to the next one, which keeps it linear.
func findInLogins(text string) (spans []Span) {
	if !strings.Contains(text, "@") {
		return nil
	}
	for at := range indexes(text, "://") {
		start := at + len("://")
		url, _, _ := strings.Cut(text[start:], "://")
		if !strings.Contains(url, "@") {
			continue
		}
		if name := loginName.FindStringSubmatch(url); name != nil && isToken(name[1]) {
			spans = append(spans, Span{start, start + len(name[1])})
		}
		if login := loginWithFragment.FindStringSubmatchIndex(url); login != nil {
			spans = append(spans, Span{start + login[2], start + login[3]})
		}
		if login := looseLogin.FindStringSubmatch(url); login != nil && isLoosePassword(text[:at], login[2], login[3] != "") {
			start += len(login[1]) + len(":")
			spans = append(spans, Span{start, start + len(login[2])})
		}
	}
	return spans
}

func isToken(user string) bool {
	return tokenPrefix.MatchString(user) || looksRandom(longRun.FindString(user))
}

// isLoosePassword tells a password from a port and a path with an @. scheme is the text that ends with the URL's scheme.
func isLoosePassword(scheme, value string, beforePort bool) bool {
	hasPath := slices.ContainsFunc([]string{"http", "https", "ws", "wss", "file"}, func(s string) bool { return strings.HasSuffix(scheme, s) })
	switch {
	case port.MatchString(value):
		return !hasPath && beforePort && !strings.ContainsAny(value, "=,;")
	case value[0] == '/':
		return !hasPath
	}
	return true
}

var (
	slackPath    = regexp.MustCompile(`/(?:services|workflows|triggers)/[TE][A-Z\d]+/(?:[A-Z\d]+/){1,2}(\w+)`)
	telegramPath = regexp.MustCompile(`/bot\d+:([a-zA-Z][\w-]*)`)
)

// findInWebhooks accepts the host anywhere, because Python prints it apart from the path.
func findInWebhooks(text string) (spans []Span) {
	if strings.Contains(text, "hooks.slack.com") {
		spans = findGroups(slackPath, text)
	}
	if strings.Contains(text, "api.telegram.org") {
		spans = append(spans, findGroups(telegramPath, text)...)
	}
	return spans
}

var (
	titleHost   = regexp.MustCompile(`^//[\w.#%-]*:([^\s/]+)/(?:\w+s/|\W|$)`)
	invalidPort = regexp.MustCompile(`invalid port \\*":([^\s"\\]+)\\*" after host`)
)

// findFalsePorts finds the start of a loose password where a parser has taken it for a port: in the error of net/url,
// and in a group's title, which shortens a URL to //host:port/.
func findFalsePorts(text string) (spans []Span) {
	for at := range indexes(text, "//") {
		if strings.HasSuffix(text[:at], ":") && !strings.HasSuffix(text[:at], "jdbc:") {
			continue
		}
		if host := titleHost.FindStringSubmatchIndex(text[at:]); host != nil {
			spans = append(spans, Span{at + host[2], at + host[3]})
		}
	}
	if strings.Contains(text, "@") {
		spans = append(spans, findGroups(invalidPort, text)...)
	}
	return slices.DeleteFunc(spans, func(s Span) bool { return port.MatchString(s.of(text)) })
}
