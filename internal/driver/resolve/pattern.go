package resolve

// People write a pattern for the names that their services use, such as billing.*, while Holdfast stores the resolved
// name, such as billing_invoices/billing_invoices. [Table.Matches] bridges the two for teams, grants and filters.

import (
	"regexp"
	"slices"
	"strings"
)

// Pattern is the name of one queue, or a pattern for names in which * matches any run of characters, and ? matches one.
type Pattern struct {
	text string

	// Both are nil without a wildcard. The second has underscores for dots: see [Known].HasPlainNames.
	asTyped, asConsumer *regexp.Regexp
}

var wildcards = strings.NewReplacer(`\\`, `\\`, `\*`, `.*`, `\?`, `.`) // the first pair skips an escaped backslash

// NewPattern compiles a pattern. Any text is valid.
func NewPattern(text string) Pattern {
	if !strings.ContainsAny(text, "*?") {
		return Pattern{text: text}
	}
	compile := func(glob string) *regexp.Regexp {
		return regexp.MustCompile(`(?s)\A` + wildcards.Replace(regexp.QuoteMeta(strings.ToValidUTF8(glob, "\ufffd"))) + `\z`)
	}
	return Pattern{text: text, asTyped: compile(text), asConsumer: compile(dotsAsUnderscores(text))}
}

func dotsAsUnderscores(name string) string { return strings.ReplaceAll(name, ".", "_") }

// Matches reports whether a pattern matches a queue of that broker, by its resolved name or by another that a service
// may use for it. A topic never means one of its consumer groups here. It is false in doubt: see [Table.MayMatch].
func (t Table) Matches(brokerName string, p Pattern, queue string) bool {
	known := t[brokerName]
	switch {
	case p.asTyped == nil:
		return t.Means(brokerName, p.text, queue)
	case p.asTyped.MatchString(queue):
		return true
	case !known.MatchesSpellings:
		return false
	case known.HasPlainNames:
		if name := known.ServiceName(queue); name != "" {
			return p.asTyped.MatchString(name)
		}
		_, consumer, isFull := strings.Cut(queue, "/")
		dependsOnDots := strings.ContainsAny(p.text, "._") && strings.Contains(consumer, "_")
		return isFull && !dependsOnDots && p.asTyped.MatchString(consumer)
	}
	// A spelling counts only for a pattern of its own form. Otherwise a* would match every ARN, and on Pub/Sub, orders*
	// would match the subscriptions that other teams have to the topic orders.
	return slices.ContainsFunc(known.spellingsOf(queue), func(spelling string) bool {
		return formOf(spelling) == formOf(p.text) && p.asTyped.MatchString(spelling)
	})
}

// MayMatch is [Table.Matches], but true in doubt. That concerns the embedded broker, where billing.* may or may not mean
// the consumer billing_eu, as long as its service's name for it is not known.
func (t Table) MayMatch(brokerName string, p Pattern, queue string) bool {
	known := t[brokerName]
	_, consumer, isFull := strings.Cut(queue, "/")
	mayHaveOtherName := known.MatchesSpellings && known.HasPlainNames && isFull
	isInDoubt := mayHaveOtherName && p.asConsumer != nil && known.ServiceName(queue) == ""
	return t.Matches(brokerName, p, queue) || (isInDoubt && p.asConsumer.MatchString(dotsAsUnderscores(consumer)))
}

// MatchesAny is [Table.Matches] for several patterns, of which one is enough.
func (t Table) MatchesAny(brokerName string, patterns []Pattern, queue string) bool {
	return slices.ContainsFunc(patterns, func(p Pattern) bool { return t.Matches(brokerName, p, queue) })
}

// IsAddress reports whether a name begins like an ARN, a URL or the full name of a Pub/Sub subscription.
func IsAddress(name string) bool {
	return strings.HasPrefix(name, "arn:") || strings.Contains(name, "://") || strings.HasPrefix(name, "projects/")
}

type nameForm int

const (
	bareName  nameForm = iota // orders
	withTopic                 // shop/orders
	address
)

func formOf(name string) nameForm {
	switch {
	case IsAddress(name):
		return address
	case strings.Contains(name, "/"):
		return withTopic
	}
	return bareName
}

// spellingsOf returns the other spellings of the queue with this resolved name.
func (k Known) spellingsOf(queue string) []string {
	if k.byQueue != nil {
		return k.byQueue[queue]
	}
	return invert(k.Resolved)[queue]
}

func invert(resolved map[string]string) map[string][]string {
	byQueue := map[string][]string{}
	for spelling, queue := range resolved {
		byQueue[queue] = append(byQueue[queue], spelling)
	}
	return byQueue
}
