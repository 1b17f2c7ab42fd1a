// Package fingerprint computes the group of a failed message from its error text. It finds the exception and the
// application's frames, and replaces the parts that differ between messages. It also shortens texts so that they keep their group.
//
// The result depends only on the text. So the consumer that logs a failure, and a tool that reads the parked message a
// day later, get the same group.
package fingerprint

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
)

// These are hashed before a title. They never change, so a title that new rules leave alone keeps its id.
const (
	titleDomain   = "1 "
	nameDomain    = "name "
	patternDomain = "pattern "
)

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:6])
}

// Group is what one error text says about its group.
type Group struct {
	ID, Title string
	Values    []Value
	Exact     bool // it has a name, or stands for a type of message, and is never joined with similar ones
}

// Value is the text for which the # at one byte of a title stands.
type Value struct {
	At   int
	Text string
}

// Of returns the group of a failure with this text.
func Of(text string) Group { return groupOf(text, []Value{}) }

// ID names the group that a failure with this text belongs to: 12 hexadecimal digits. The text cannot be recovered
// from it.
func ID(text string) string { return groupOf(text, nil).ID }

// Title is the text of a group: one line, in which # stands for what differs between its
// messages. It may hold whatever else was in the text: escape it before a terminal sees it.
func Title(text string) string { return groupOf(text, nil).Title }

func groupOf(text string, values []Value) Group {
	text, recorded := cutRecordedTitles(text)
	return groupBy(CurrentRules, text, values).withTitle(recorded.of(CurrentRules))
}

func (c cause) group(s scanner, most int) Group {
	s.in = c.line + labelled(outerMark, c.outer)
	return s.group(labelled(placeMark, c.place), most)
}

// group scans the line, and ends its title with suffix, in which nothing is replaced.
func (s *scanner) group(suffix string, most int) Group {
	scanned := s.scan()
	title := cmp.Or(cut(scanned, most-len(suffix)), "(an error without a text)")
	isCutOff := func(v Value) bool { return v.At >= len(title) || title[v.At] != '#' }
	values := slices.DeleteFunc(s.values, isCutOff)
	return Group{ID: hash(titleDomain + title + suffix), Title: title + suffix, Values: values}
}

// Selects reports whether one of the ids names a group of this text: its own, a former one, or a [Pattern] of those.
func Selects(ids []string, text string) bool {
	named := func(p Pattern) bool { return slices.Contains(ids, p.ID()) }
	var tried string
	for version := CurrentRules; version >= firstRules; version-- {
		g := ByRules(version, text)
		if slices.Contains(ids, g.ID) {
			return true
		}
		joins := version != firstRules && !g.Exact && g.ID != tried
		if joins && slices.ContainsFunc(ids, isPatternID) && slices.ContainsFunc(Patterns(g.Title), named) {
			return true
		}
		tried = g.ID
	}
	return false
}

// Fill puts values back into a title, in the order of [Group.Values]. It skips those that are empty or long.
func Fill(title string, values []Value) string {
	const longest = 60
	for _, v := range slices.Backward(values) {
		isPresentable := v.Text != "" && len(v.Text) <= longest
		hasPlaceholder := v.At < len(title) && title[v.At] == '#'
		if isPresentable && hasPlaceholder {
			title = title[:v.At] + v.Text + title[v.At+1:]
		}
	}
	return title
}
