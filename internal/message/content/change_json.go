package content

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
)

// jsonEntry is where a member or an item is in a valid text.
type jsonEntry struct {
	name                       string
	start, nameEnd, value, end int
	typed                      *Value // only in a binary format

	matches bool
	rest    string // of the path, if it matches
}

func skipSeparators(text []byte, at int) int {
	for text[at] <= ' ' || text[at] == ',' || text[at] == ':' {
		at++
	}
	return at
}

func endOfString(text []byte, at int) int {
	for at++; text[at] != '"'; at++ {
		if text[at] == '\\' {
			at++
		}
	}
	return at + 1
}

func endOfValue(text []byte, at int) int {
	for depth := 0; at < len(text); at++ {
		switch text[at] {
		case '"':
			at = endOfString(text, at) - 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return at
			}
			depth--
		case ',', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return at
			}
		}
	}
	return at
}

func jsonEntries(text []byte, open int, typed *Value) ([]jsonEntry, error) {
	all := make([]jsonEntry, 0, 8)
	members := typed.membersByName()
	for at := skipSeparators(text, open+1); text[at] != '}' && text[at] != ']'; {
		e := jsonEntry{start: at, value: at}
		if text[open] == '{' {
			e.nameEnd = endOfString(text, at)
			e.name = (&jsonReader{rest: string(text[at:e.nameEnd])}).text()
			e.value = skipSeparators(text, e.nameEnd)
			e.typed = members[e.name]
		} else if items := typed.childrenOf(List); len(all) < len(items) {
			e.typed = items[len(all)]
		}
		e.end = endOfValue(text, e.value)
		all = append(all, e)
		if len(all) > maxValues {
			return nil, errTooManyValues
		}
		at = skipSeparators(text, e.end)
	}
	return all, nil
}

// changeJSON follows a path, in which each name follows a dot, from the value that begins at open.
func (s *splicer) changeJSON(open int, typed *Value, path string, depth int) error {
	kind := kindOf(s.text[open])
	if kind != Object && kind != List {
		return nil
	}
	if depth > maxDepth {
		return errTooDeep
	}
	if s.movesWithin(kind, path) {
		return s.moveJSON(open, typed)
	}
	entries, err := jsonEntries(s.text, open, typed)
	if err != nil {
		return err
	}
	if kind == List {
		matchItems(entries, path)
	} else if !matchMembers(entries, path) {
		return s.addMember(open, entries, path)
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

func matchItems(items []jsonEntry, path string) {
	byIndex := startsWithIndex.MatchString(path)
	for i := range items {
		rest, named := cutName(path, strconv.Itoa(i))
		items[i].rest = rest
		items[i].matches = named || !byIndex
	}
}

// matchMembers lets case decide only between members that differ in nothing else.
func matchMembers(members []jsonEntry, path string) (found bool) {
	exact := func(e jsonEntry) bool { return e.matches && path[1:len(path)-len(e.rest)] == e.name }
	for i := range members {
		e := &members[i]
		if e.typed != nil {
			e.rest, e.matches = e.typed.cutAnyName(path)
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

// droppedEntries marks those that are removed, and an empty member whose name a renamed one takes.
func (s *splicer) droppedEntries(entries []jsonEntry) ([]bool, error) {
	dropped := make([]bool, len(entries))
	renames := s.Verb == Rename && slices.ContainsFunc(entries, jsonEntry.endsPath)
	for i, e := range entries {
		switch {
		case e.endsPath():
			dropped[i] = s.Verb == Remove
		case !renames || e.name != s.Value:
		case s.isEmpty(e):
			dropped[i] = true
		default:
			return nil, errNameTaken
		}
	}
	return dropped, nil
}

// dropEntry also removes one comma.
func (s *splicer) dropEntry(entries []jsonEntry, dropped []bool, i int) error {
	s.removed = append(s.removed, string(s.text[entries[i].value:entries[i].end]))
	switch {
	case slices.Contains(dropped[i+1:], false):
		return s.replace(entries[i].start, entries[i+1].start, "")
	case i > 0:
		return s.replace(entries[i-1].end, entries[i].end, "")
	}
	return s.replace(entries[i].start, entries[i].end, "")
}

func (s *splicer) changeEntry(e jsonEntry, depth int) error {
	switch {
	case !e.matches:
		return nil
	case s.Verb == insert:
		return s.insertAt(e, depth)
	case e.rest != "":
		return s.changeJSON(e.value, e.typed, e.rest, depth+1)
	case s.Verb == Move: // a name with a dot has matched beyond the shared part
		return errNoField
	case s.Verb == Convert:
		return s.convertEntry(e, depth)
	case s.Verb == Rename && e.nameEnd == 0:
		return errors.New("an item of a list has no name")
	case s.Verb == Rename:
		return s.replace(e.start, e.nameEnd, quoted(s.Value))
	}
	value, err := s.jsonInPlaceOf(s.text[e.value])
	if err != nil {
		return err
	}
	return s.replace(e.value, e.end, value)
}

func (s *splicer) addMember(open int, members []jsonEntry, path string) error {
	if s.Verb == insert {
		member, err := nestedMember(path, s.Value)
		return cmp.Or(err, s.appendMember(open, members, member))
	}
	name, adds := s.newName(path)
	if !adds {
		return nil
	}
	value, err := s.jsonInPlaceOf('n')
	if err != nil {
		return err
	}
	return s.appendMember(open, members, quoted(name)+":"+value)
}

func (s *splicer) isEmpty(e jsonEntry) bool {
	return s.text[e.value] == 'n' || e.typed != nil && e.typed.unset
}

func (s *splicer) appendMember(open int, members []jsonEntry, member string) error {
	if len(members) == 0 {
		return s.replace(open+1, open+1, member)
	}
	end := members[len(members)-1].end
	return s.replace(end, end, ","+member)
}
