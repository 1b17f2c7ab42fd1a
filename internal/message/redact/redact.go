// Package redact keeps private values, such as card numbers, out of what Holdfast shows of a message. The user names
// headers and fields to hide, and headers with credentials are hidden anyway. Where it cannot tell exactly where a
// value is, it hides more.
//
// Start with [Rules], which replaces values in headers and in a JSON body. [Rules.Message] does that for a body of any
// format. A [Masker] then finds the same values in texts that quote them, such as errors.
package redact

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

// Mask is the text that is shown in place of a hidden value.
const Mask = content.Mask

// WholeBody appears among the names of hidden values if the body is hidden entirely, because its hidden fields cannot
// be told from the others.
const WholeBody = "the whole body"

// Rules say which headers and fields to hide. Case never matters. A field matches at any depth of a body.
type Rules struct {
	headers []string   // in lower case
	fields  [][]string // the names along each field's path, in lower case

	// The fields below are set only on a temporary copy of the rules, for the time of one search.

	// quoteDepth counts the JSON strings around the document that is being read. A string may quote a whole document.
	quoteDepth int
	// ignoreQuotedFields leaves a string visible although it seems to quote a hidden field. [Masker.AddBody] sets it to
	// get just the values that are hidden for their own names.
	ignoreQuotedFields bool
}

// New returns the rules for some headers, and for some fields of bodies, such as card or customer.email.
func New(headers, fields []string) (r Rules) {
	for _, name := range headers {
		r.headers = append(r.headers, strings.ToLower(name))
	}
	for _, path := range fields {
		if names := Names(path); len(names) > 0 {
			r.fields = append(r.fields, names)
		}
	}
	return r
}

// Names returns the names in a path, in lower case. It leaves out *, $ and the indexes of lists, since a rule matches
// at any depth and in every item.
func Names(path string) []string {
	isWildcardOrIndex := func(step string) bool { return strings.Trim(step, "*$0123456789") == "" }
	return slices.DeleteFunc(strings.Split(strings.ToLower(path), "."), isWildcardOrIndex)
}

// NamesHeader reports whether a rule names this header.
func (r Rules) NamesHeader(name string) bool {
	return slices.Contains(r.headers, strings.ToLower(name))
}

// CoversField reports whether the rules hide all that a rule for this field would, as email does for customer.email.
func (r Rules) CoversField(path string) bool {
	names := Names(path)
	return len(names) == 0 || r.matchingRule(names) != ""
}

// Header reports whether a header must be hidden: for its name, or because its value seems to contain a hidden field or
// header. text is the value as people read it. Celery, for example, copies a task's arguments into a header.
func (r Rules) Header(name string, value any, text string) bool {
	shortName, hasHoldfastPrefix := strings.CutPrefix(name, broker.HeaderPrefix)
	switch {
	case hasHoldfastPrefix && shortName == "unreadable":
		// The RabbitMQ driver keeps the raw bytes of headers that it cannot parse here. They may contain any header.
		return true
	case hasHoldfastPrefix && shortName != "aside", name == "x-death":
		// Holdfast's and RabbitMQ's records of a failure are hidden only if a rule names them. x-holdfast-aside is
		// searched like any other header, because it carries the producer's headers that RabbitMQ would refuse on a copy.
		return slices.Contains(r.headers, strings.ToLower(name))
	}
	return r.isHiddenHeader(name) ||
		r.mayQuoteField(text) ||
		r.isJSONWithHidden(text, headersSuffix) ||
		r.hasNestedHeader(reflect.ValueOf(value)) ||
		r.assignsHiddenHeader(text)
}

// assignsHiddenHeader reports whether text has NAME= for a header that a rule names. W3C's header baggage lists values
// in that form.
func (r Rules) assignsHiddenHeader(text string) bool {
	return slices.ContainsFunc(r.headers, func(name string) bool { return strings.Contains(strings.ToLower(text), name+"=") })
}

// maxQuoteDepth limits how deeply JSON is searched that is quoted in a string of other JSON. Each level may take as
// much time and memory as the whole body. A deeper document counts as hidden.
const maxQuoteDepth = 3

// isJSONWithHidden reports whether text is a JSON object or list with something to hide. path is where the document is
// assumed to lie: under headersSuffix, its members count as headers.
func (r Rules) isJSONWithHidden(text string, path ...string) bool {
	isContainer := strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")
	if !isContainer || !json.Valid([]byte(text)) {
		return false
	}
	r.quoteDepth++ // r is a copy
	return r.quoteDepth > maxQuoteDepth || len(r.redactJSON([]byte(text), path...).reasons) > 0
}

func (r Rules) isHiddenHeader(name string) bool {
	return slices.Contains(r.headers, strings.ToLower(name)) || textfmt.IsCredentialName(name)
}

// hasNestedHeader reports whether a header's value is a table or a list that has, at any depth, an entry with the name
// of a hidden header. It uses reflection because a client may have its own type for tables, such as amqp.Table.
func (r Rules) hasNestedHeader(v reflect.Value) bool {
	switch kind := v.Kind(); {
	case kind == reflect.Interface:
		return r.hasNestedHeader(v.Elem())
	case kind == reflect.Map, kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8: // but not []byte
		for key, entry := range v.Seq2() {
			hasHiddenName := key.Kind() == reflect.String && r.isHiddenHeader(key.String())
			if hasHiddenName || r.hasNestedHeader(entry) {
				return true
			}
		}
	}
	return false
}

// mayQuoteField reports whether text may be a printed object with a hidden field, in any syntax. It looks for the
// field's name as an XML tag, or followed by punctuation, as in card= or 'card':.
func (r Rules) mayQuoteField(text string) bool {
	if len(r.fields) == 0 || r.ignoreQuotedFields {
		return false
	}
	text = strings.ToLower(text)
	for _, path := range r.fields {
		name := path[len(path)-1]
		if strings.Contains(text, "<"+name) {
			return true
		}
		for _, after := range strings.Split(text, name)[1:] { // what follows each occurrence of the name
			after = strings.TrimLeft(after, " \t")
			if after != "" && strings.IndexByte(`"'\=:[]%>&`, after[0]) >= 0 {
				return true
			}
		}
	}
	return false
}

// maxPathDepth bounds the time that one body takes. A value with more names in its path is hidden.
const maxPathDepth = 64

// matchingRule returns the rule that hides the value at path, another reason to hide it, or "". A rule must end with
// the last name of path, and its other names must occur before that, in order. So customer.email also hides
// customer.home.email.
func (r Rules) matchingRule(path []string) (rule string) {
	if len(path) > maxPathDepth {
		return "what is nested too deeply"
	}
	for _, names := range r.fields {
		unmatched := names
		for _, name := range path[:len(path)-1] {
			if len(unmatched) > 1 && name == unmatched[0] {
				unmatched = unmatched[1:]
			}
		}
		if len(unmatched) == 1 && unmatched[0] == path[len(path)-1] {
			return strings.Join(names, ".")
		}
	}
	return ""
}

// enterOrHide steps from path into the member with this name. It returns the member's path, or else the rule or other
// reason that hides it. A name with dots counts as several names.
func (r Rules) enterOrHide(path []string, name string) (inner []string, rule string) {
	// A body may repeat the message's headers, as in {"headers":{"Cookie":"…"}}.
	holdsHeaders := func(outer string) bool { return strings.HasSuffix(outer, headersSuffix) }
	if r.isHiddenHeader(name) && slices.ContainsFunc(path, holdsHeaders) {
		return nil, "a header in the body"
	}
	for name := range strings.SplitSeq(strings.ToLower(name), ".") {
		path = append(path, name)
		if rule := r.matchingRule(path); rule != "" {
			return nil, rule
		}
	}
	return path, ""
}

// reasonQuotesField is the reason for hiding a whole string that seems to quote a hidden field or header.
const reasonQuotesField = "a text that contains a hidden field"

// quotesHidden reports whether a string in a body seems to quote a hidden field, or is JSON with a hidden header.
func (r Rules) quotesHidden(text string) bool {
	if r.mayQuoteField(text) {
		return true
	}
	return mayRepeatHeaders([]byte(text)) && r.isJSONWithHidden(text)
}

// headersSuffix is the end of a name such as headers or originalHeaders. The members within such a member count as
// headers.
const headersSuffix = "headers"

// Empty reports whether the user has named nothing to hide. Headers with credentials are hidden even then.
func (r Rules) Empty() bool { return len(r.headers)+len(r.fields) == 0 }

// MayHide reports whether the value that an edit sets at path could be hidden there, in any body. It does not see the
// body, so it errs towards true: the path may have wildcards, lack the root of XML, or use another name of a protobuf
// field.
func (r Rules) MayHide(path, value string) bool {
	// Without underscores and case, a protobuf field's tax_number equals its other name, taxNumber.
	withoutUnderscores := func(name string) string { return strings.ReplaceAll(name, "_", "") }
	names := Names(withoutUnderscores(path))

	// A wildcard may mean any field. So may a number at the end, which can be that of a protobuf field.
	lastStep := path[strings.LastIndex(path, ".")+1:]
	mayBeAnyField := strings.Contains(path, "*") || len(Names(lastStep)) == 0

	mayMatch := func(rule []string) bool {
		return mayBeAnyField || slices.Contains(names, withoutUnderscores(rule[len(rule)-1]))
	}
	return slices.ContainsFunc(r.fields, mayMatch) ||
		slices.ContainsFunc(Names(path), r.isHiddenHeader) ||
		r.mayQuoteField(value) ||
		r.isJSONWithHidden(value, headersSuffix)
}
