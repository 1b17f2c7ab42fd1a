package content

import (
	"errors"
	"slices"
	"strconv"
)

// This file applies a [Change] to JSON, which includes the JSON that a binary format is shown as. It works with offsets
// into a text that is known to be valid. A path has a dot before each name, as in .lines.0.sku, and each step cuts one
// name off its front. Start with changeJSON.

// jsonEntry locates one member of an object, or one item of a list.
type jsonEntry struct {
	name string

	// Offsets into the text. An item has no name, so its nameEnd is 0, and its valueStart is its start.
	start, nameEnd, valueStart, end int

	// decoded is the same value in the tree of a binary format, which knows its other names and whether it is set.
	// It is nil if the body is JSON.
	decoded *Value

	matches bool   // the change's path leads to this entry, or into it
	rest    string // if it matches, the path within the entry
}

func skipSeparators(text []byte, pos int) int {
	for text[pos] <= ' ' || text[pos] == ',' || text[pos] == ':' {
		pos++
	}
	return pos
}

// endOfString returns the offset after the closing quote of the string that begins at pos.
func endOfString(text []byte, pos int) int {
	for pos++; text[pos] != '"'; pos++ {
		if text[pos] == '\\' {
			pos++
		}
	}
	return pos + 1
}

// endOfValue returns the offset after the value that begins at pos.
func endOfValue(text []byte, pos int) int {
	for depth := 0; pos < len(text); pos++ {
		switch text[pos] {
		case '"':
			pos = endOfString(text, pos) - 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return pos
			}
			depth--
		case ',', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return pos
			}
		}
	}
	return pos
}

// jsonEntries lists the members or items of the object or list that begins at start. decoded is that container in the
// tree of a binary format, or nil.
func jsonEntries(text []byte, start int, decoded *Value) ([]jsonEntry, error) {
	all := make([]jsonEntry, 0, 8)
	members := decoded.membersByName()
	for pos := skipSeparators(text, start+1); text[pos] != '}' && text[pos] != ']'; {
		e := jsonEntry{start: pos, valueStart: pos}
		if text[start] == '{' {
			e.nameEnd = endOfString(text, pos)
			e.name = unquoted(string(text[pos:e.nameEnd]))
			e.valueStart = skipSeparators(text, e.nameEnd)
			e.decoded = members[e.name]
		} else if items := decoded.childrenOf(List); len(all) < len(items) {
			e.decoded = items[len(all)]
		}
		e.end = endOfValue(text, e.valueStart)
		all = append(all, e)
		if len(all) > maxValues {
			return nil, errTooManyValues
		}
		pos = skipSeparators(text, e.end)
	}
	return all, nil
}

// changeJSON applies the change at path within the value that begins at start. It does nothing if that value has no
// fields.
func (s *splicer) changeJSON(start int, decoded *Value, path string, depth int) error {
	kind := kindOf(s.text[start])
	if kind != Object && kind != List {
		return nil
	}
	if depth > maxDepth {
		return errTooDeep
	}
	if s.movesWithin(kind, path) {
		return s.moveJSON(start, decoded)
	}
	entries, err := jsonEntries(s.text, start, decoded)
	if err != nil {
		return err
	}
	if kind == List {
		matchItems(entries, path)
	} else if found := matchMembers(entries, path); !found {
		return s.addMember(start, entries, path)
	}
	dropped, err := s.droppedEntries(entries)
	for i := 0; i < len(entries) && err == nil; i++ {
		if dropped[i] {
			err = s.dropEntry(entries, dropped, i)
		} else {
			err = s.changeEntry(entries[i], depth)
		}
	}
	return err
}

// matchItems marks the items to which path leads: one if it begins with an index, and otherwise all.
func matchItems(items []jsonEntry, path string) {
	byIndex := leadingIndexPattern.MatchString(path)
	for i := range items {
		rest, isChosen := cutName(path, strconv.Itoa(i))
		items[i].rest = rest
		items[i].matches = isChosen || !byIndex
	}
}

// matchMembers marks the members to which path leads, and reports whether there are any. Case is ignored, unless a
// member has exactly the spelling of the path.
func matchMembers(members []jsonEntry, path string) (found bool) {
	// The name that an entry has matched is the part of path between its first dot and the entry's rest.
	exact := func(e jsonEntry) bool { return e.matches && path[1:len(path)-len(e.rest)] == e.name }
	for i := range members {
		e := &members[i]
		if e.decoded != nil {
			e.rest, e.matches = e.decoded.cutAnyName(path)
		} else {
			e.rest, e.matches = cutName(path, e.name)
		}
		found = found || e.matches
	}
	if slices.ContainsFunc(members, exact) {
		for i := range members {
			members[i].matches = exact(members[i])
		}
	}
	return found
}

func (e jsonEntry) endsPath() bool { return e.matches && e.rest == "" }

// droppedEntries reports for each entry whether it must go. A Remove drops the entries at its path. A Rename drops an
// empty member that has the new name already, and fails if that member is not empty.
func (s *splicer) droppedEntries(entries []jsonEntry) ([]bool, error) {
	dropped := make([]bool, len(entries))
	renames := s.Verb == Rename && slices.ContainsFunc(entries, jsonEntry.endsPath)
	for i, e := range entries {
		switch {
		case e.endsPath():
			dropped[i] = s.Verb == Remove
		case renames && e.name == s.Value:
			if !s.isEmpty(e) {
				return nil, errNameTaken
			}
			dropped[i] = true
		}
	}
	return dropped, nil
}

// dropEntry removes entry i with one comma: the one after it if a later entry stays, and otherwise the one before it.
func (s *splicer) dropEntry(entries []jsonEntry, dropped []bool, i int) error {
	s.removed = append(s.removed, string(s.text[entries[i].valueStart:entries[i].end]))
	laterEntryStays := slices.Contains(dropped[i+1:], false)
	switch {
	case laterEntryStays:
		return s.replace(entries[i].start, entries[i+1].start, "")
	case i > 0:
		return s.replace(entries[i-1].end, entries[i].end, "")
	}
	return s.replace(entries[i].start, entries[i].end, "")
}

// changeEntry applies the change to an entry that stays, or within it.
func (s *splicer) changeEntry(e jsonEntry, depth int) error {
	switch {
	case !e.matches:
		return nil
	case s.Verb == insert:
		return s.insertAt(e, depth)
	case e.rest != "":
		return s.changeJSON(e.valueStart, e.decoded, e.rest, depth+1)
	case s.Verb == Move:
		// moveJSON should have taken over where the two paths diverge. A member with a dot in its name consumes several
		// steps of the path at once, and has skipped that point.
		return errNoField
	case s.Verb == Convert:
		return s.convertEntry(e, depth)
	case s.Verb == Rename && e.nameEnd == 0: // e is an item
		return errors.New("an item of a list has no name")
	case s.Verb == Rename:
		return s.replace(e.start, e.nameEnd, quoted(s.Value))
	}
	// The verb is Set, because a Remove has dropped the entry at its path.
	value, err := s.jsonInPlaceOf(s.text[e.valueStart])
	if err != nil {
		return err
	}
	return s.replace(e.valueStart, e.end, value)
}

// addMember handles a path that matches no member of the object at start. A Set or an insert may add the member there.
func (s *splicer) addMember(start int, members []jsonEntry, path string) error {
	if s.Verb == insert {
		member, err := nestedMember(path, s.Value)
		if err != nil {
			return err
		}
		return s.appendMember(start, members, member)
	}
	name, adds := s.memberToAdd(path)
	if !adds {
		return nil
	}
	value, err := s.jsonInPlaceOf('n') // a missing member counts as null
	if err != nil {
		return err
	}
	return s.appendMember(start, members, quoted(name)+":"+value)
}

// isEmpty reports whether an entry is null or an unset protobuf field, so that a rename or a move may overwrite it.
func (s *splicer) isEmpty(e jsonEntry) bool {
	isUnset := e.decoded != nil && e.decoded.unset
	return kindOf(s.text[e.valueStart]) == Null || isUnset
}

func (s *splicer) appendMember(start int, members []jsonEntry, member string) error {
	if len(members) == 0 {
		return s.replace(start+1, start+1, member)
	}
	end := members[len(members)-1].end
	return s.replace(end, end, ","+member)
}
