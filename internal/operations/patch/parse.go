// Package patch makes the same changes to many failed messages before they are replayed. It sets, removes, renames,
// converts and moves fields and headers. Start with [Parse], and then [Patch.Apply].
package patch

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

const (
	maxChanges = 20
	maxBytes   = 4096 // of one change
	maxPath    = 200  // in bytes; it also limits the text of [Patch.What]
)

// Patch is a list of changes, which apply in order.
type Patch []change

// change is one step of a patch.
type change struct {
	content.Change
	isHeader bool // Path is the name of a header, and not a path in the body
}

// Parse reads changes such as "set body.currency=EUR", "set body.qty:=1", "remove header.debug", "rename
// body.zip=postcode", "convert body.qty=number" and "move body.zip=body.address.zip". The word set may be left out. Its
// errors quote no value.
func Parse(lines []string) (Patch, error) {
	if len(lines) > maxChanges {
		return nil, fmt.Errorf("an edit has at most %d changes, not %d", maxChanges, len(lines))
	}
	var p Patch
	for _, line := range lines {
		c, err := parseChange(line)
		if err != nil {
			start, _, _ := strings.Cut(line, "=")
			return nil, fmt.Errorf("the change %.80q: %w", start, err)
		}
		p = append(p, c)
	}
	return p, nil
}

func parseChange(line string) (c change, err error) {
	if len(line) > maxBytes || !utf8.ValidString(line) || strings.ContainsFunc(line, unicode.IsControl) {
		return c, fmt.Errorf(`it must be one line of at most %d bytes; write a line break as in body.note:="a\nb"`, maxBytes)
	}
	c.Verb = content.Set
	word, rest, _ := strings.Cut(line, " ")
	if slices.Contains(content.Verbs, content.Verb(word)) {
		c.Verb = content.Verb(word)
		line = strings.TrimLeft(rest, " ")
	}
	field, value, hasValue := strings.Cut(line, "=")
	c.Value = value
	if c.Verb == content.Set {
		field, c.IsJSON = strings.CutSuffix(field, ":") // := introduces JSON
	}
	part, path, _ := strings.Cut(field, ".")
	c.Path = path
	c.isHeader = part == "header"
	isKnownPart := part == "body" || c.isHeader
	needsValue := c.Verb != content.Remove
	if !isKnownPart || hasValue != needsValue {
		return c, errors.New("write it like set body.currency=EUR, remove header.debug, rename body.zip=postcode, " +
			"convert body.qty=number or move body.zip=body.address.zip")
	}
	if err := c.normaliseValue(field); err != nil {
		return c, err
	}
	return c, c.checkPath(c.Path)
}

// normaliseValue checks and normalises c.Value, the text after the equals sign, whose meaning depends on the verb.
// field is the text before it.
func (c *change) normaliseValue(field string) error {
	switch c.Verb {
	case content.Set:
		return c.checkValue()
	case content.Rename:
		return c.readNewName(field)
	case content.Move:
		return c.readNewPath()
	case content.Convert:
		if _, known := content.Types[c.Value]; !known {
			return errors.New("the type must be number, text or boolean")
		}
	}
	return nil
}

func (c *change) readNewPath() error {
	path, inBody := strings.CutPrefix(c.Value, "body.")
	if c.isHeader || !inBody || path == c.Path {
		return errors.New("a field moves to another place in the body: give both whole paths, as in body.zip=body.address.zip")
	}
	c.Value = path
	return c.checkPath(path)
}

var errFailureHeader = errors.New("you can change the message's own headers, but not those that record its failure")

func (c *change) checkPath(path string) error {
	hasEmptyStep := slices.Contains(strings.Split(path, "."), "") // also true of an empty path
	switch {
	case hasEmptyStep, len(path) > maxPath, path != strings.TrimSpace(path), endsInOperator(path):
		return fmt.Errorf("name a field in at most %d bytes, with no space around = and no * at its end", maxPath)
	case strings.Contains(path, "["):
		return errors.New("name an item of a list as in body.lines.0.sku")
	case c.isHeader && (strings.HasPrefix(strings.ToLower(path), broker.HeaderPrefix) || broker.FailureField(path)):
		return errFailureHeader
	}
	return nil
}

// endsInOperator reports whether path, which must not be empty, ends in a wildcard, or in the first half of !=, <= or
// >=.
func endsInOperator(path string) bool { return strings.ContainsAny(path[len(path)-1:], "*!<>") }

// readNewName reads the target of a rename, which may be the new name alone, or its whole path.
func (c *change) readNewName(field string) error {
	parent := field[:strings.LastIndex(field, ".")+1] // with its dot, as in "body.address."
	if c.isHeader {
		parent = "header."
	}
	c.Value = strings.TrimPrefix(c.Value, parent)
	isPathInBody := !c.isHeader && strings.Contains(c.Value, ".") // a header's name may contain dots
	if strings.HasPrefix(c.Value, "body.") || isPathInBody {
		return errors.New("a renamed field stays where it is, so give only its new name, or use move")
	}
	return c.checkPath(c.Value)
}

func (c *change) checkValue() error {
	switch {
	case strings.Contains(c.Value, redact.Mask):
		return fmt.Errorf("it has %s in the place of a value, and the consumer would get that", redact.Mask)
	case !c.IsJSON:
		return nil
	case !json.Valid([]byte(c.Value)):
		return errors.New(`JSON must follow :=, such as 1, null or "text"`)
	}
	c.Value = strings.TrimSpace(c.Value)
	if c.isHeader && strings.ContainsAny(c.Value[:1], "n[{") { // null, a list or an object
		return errors.New("a header can be set to a text, a number, true or false")
	}
	return nil
}

// name describes a change without its value.
func (c *change) name() string {
	if c.isHeader {
		return string(c.Verb) + " header." + c.Path
	}
	return string(c.Verb) + " body." + c.Path
}

// Lines returns the changes as [Parse] reads them. The value of a set is masked if the rules would hide it, or if
// withValues is false.
func (p Patch) Lines(rules redact.Rules, withValues bool) (lines []string) {
	for _, c := range p {
		line := c.name()
		switch {
		case c.Verb == content.Remove: // it has no value
		case c.Verb == content.Set && (!withValues || c.setsHidden(rules)):
			line += "=" + redact.Mask
		case c.Verb == content.Move:
			line += "=body." + c.Value
		case c.IsJSON:
			line += ":=" + c.Value
		default:
			line += "=" + c.Value
		}
		lines = append(lines, line)
	}
	return lines
}

func (c *change) setsHidden(rules redact.Rules) bool {
	if c.isHeader {
		return rules.Header(c.Path, c.Value, c.Value)
	}
	return rules.MayHide(c.Path, c.Value)
}

// What names the changes without their values, for the audit log and [broker.HeaderEdited].
func (p Patch) What() string {
	names := make([]string, len(p))
	for i := range p {
		names[i] = p[i].name()
	}
	return broker.CutText(strings.Join(names, ", "), maxPath)
}
