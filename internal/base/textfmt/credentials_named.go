package textfmt

import (
	"regexp"
	"strings"
)

// nameEnds are the ends of the names behind which a credential may stand.
var nameEnds = []string{"password", "passwd", "passphrase", "pass", "pwd", "secret", "token", "key"}

const (
	maxNameContext = 24 // bytes before the end of a name
	minToken       = 6
)

var (
	assignmentSign = regexp.MustCompile(`^(\\*["']\]?|\])?( *(?:=>|=|:) *)`)
	openingQuote   = regexp.MustCompile(`^b?(\\*["'])`)
	listOfTexts    = regexp.MustCompile(`^(\[ ?)b?\\*["']`)
	bareValue      = regexp.MustCompile(`^(?:[^\s;"'\\<]|\\[^nrt"'\\])*`)
	nextSetting    = regexp.MustCompile(`[,&][\w.-]+[=:]`)

	// These match the text before the end of a name.
	secretKey     = regexp.MustCompile(`(?:api|access|secret|private|account)[_ -]?$`)
	loginPass     = regexp.MustCompile(`(?:^|[^a-z_-]|(?:db|pg|sql|smtp|mail|ftp|mq|amqp|redis|proxy|auth|user|admin|default)[_-]?)$`)
	ordinaryToken = regexp.MustCompile(`(?:expected|unrecognized|illegal|near|page|next|continuation|idempotency|cancellation|sync|fencing|lock|request|holdfast)[_ -]?$`)

	// noValue is an empty value, a placeholder of a query or a template, or the start of something larger.
	noValue = regexp.MustCompile(`(?i)^(?:(?:null|none|nil|undefined|true|false|required|\?|\$\d+|%s|%\(\w+\)s)$|[{\[=:]|\$\{)`)
	// complaint is what a validator says about a field.
	complaint = regexp.MustCompile(`(?i)\b(?:is|must|should|cannot|can|not|too|field) |\brequired`)
)

// assignment is a name, a sign and a value, as programs print their settings.
type assignment struct {
	nameEnd, before string // in lower case
	sign, value     string // the sign has its spaces
	at              Span   // of the value

	quotedName, quotedValue bool
}

// findNamed finds the values behind names such as password.
func findNamed(text, lower string) (spans []Span) {
	for _, end := range nameEnds {
		done := 0
		for at := range indexes(lower, end) {
			a := assignment{nameEnd: end, before: lower[max(0, at-maxNameContext):at]}
			if at < done || !signFollows(text[at+len(end):]) || !a.namesCredential() || !a.read(text, at+len(end)) {
				continue
			}
			done = a.at.End
			if a.hasCredential() {
				spans = append(spans, a.at)
			}
		}
	}
	return spans
}

// signFollows spares most words the patterns, which are slow.
func signFollows(text string) bool {
	text = strings.TrimLeft(text, `\"'] `)
	return text != "" && (text[0] == '=' || text[0] == ':')
}

func (a *assignment) namesCredential() bool {
	switch a.nameEnd {
	case "key":
		return secretKey.MatchString(a.before)
	case "pass":
		return loginPass.MatchString(a.before)
	case "token":
		return !ordinaryToken.MatchString(a.before)
	}
	return true
}

// read reports whether a sign follows the name.
func (a *assignment) read(text string, from int) bool {
	sign := assignmentSign.FindStringSubmatch(text[from:])
	if sign == nil {
		return false
	}
	a.quotedName = sign[1] != ""
	a.sign = sign[2]
	start := from + len(sign[0])
	if list := listOfTexts.FindStringSubmatch(text[start:]); list != nil { // as in a parsed query
		start += len(list[1])
	} else if a.sign == ":" && strings.HasPrefix(text[start:], "[") && !a.quotedName { // as Go prints HTTP headers
		start++
	}
	if quote := openingQuote.FindStringSubmatch(text[start:]); quote != nil {
		a.quotedValue = true
		start += len(quote[0])
		a.value = quotedText(text[start:], quote[1])
	} else {
		a.value = bareText(text[start:])
	}
	a.at = Span{start, start + len(a.value)}
	return true
}

// quotedText ends with its line at the latest, since an error may be cut.
func quotedText(text, quote string) string {
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\n', strings.HasPrefix(text[i:], quote):
			return text[:i]
		case text[i] == '\\':
			i++
		}
	}
	return text
}

func bareText(text string) string {
	for i := range len(text) {
		if c := text[i]; c <= ' ' || (c == ',' || c == '&') && startsSetting(text[i:]) {
			text = text[:i]
			break
		}
	}
	return strings.TrimRight(bareValue.FindString(text), ",.:)]}>")
}

func startsSetting(text string) bool {
	at := nextSetting.FindStringIndex(text[:min(len(text), 2*maxNameContext)])
	return at != nil && at[0] == 0
}

// hasCredential leaves alone what parsers, validators and the source lines of a trace say.
func (a *assignment) hasCredential() bool {
	switch {
	case !a.quotedValue && noValue.MatchString(a.value), a.quotedValue && a.sign != "=" && complaint.MatchString(a.value):
		return false
	case a.nameEnd == "token" && (len(a.value) < minToken || strings.Contains(a.value, " ")):
		return false
	case a.nameEnd == "pass": // also a count, or a word of a sentence
		return a.isSetting() && (a.quotedValue || strings.ContainsFunc(a.value, isLetter))
	case a.nameEnd == "pwd" && strings.HasPrefix(a.value, "/"): // the working directory
		return false
	}
	return a.isSetting() || looksRandom(a.value) && !a.isInPath()
}

// isSetting reports whether the form alone says that the value belongs to the name. After a colon, a sentence may go on.
func (a *assignment) isSetting() bool {
	switch {
	case a.quotedName: // Go writes Post "https://host/token": context deadline exceeded
		return a.quotedValue || !strings.Contains(a.sign, ":") || !strings.ContainsFunc(a.value, isLetter)
	case a.sign == ":":
		return !a.isInPath() && strings.ContainsFunc(a.value, isLetter)
	case strings.Contains(a.sign, ":"):
		return a.quotedValue && a.nameEnd != "token"
	}
	return a.quotedValue || a.sign == "=" || !strings.ContainsAny(a.value, ".([")
}

// isInPath is true for a part of a file's name or of an ARN.
func (a *assignment) isInPath() bool {
	return strings.Contains(a.sign, ":") && (strings.HasSuffix(a.before, "/") || strings.HasSuffix(a.before, ":"))
}
