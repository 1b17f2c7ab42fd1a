// Package fields has the table of a message's plain fields. Filters, the search index and the columns of lists all read it.
package fields

import (
	"cmp"
	"reflect"
	"slices"
)

// Use says where a field can be named.
type Use int

// The uses.
const (
	Filter Use = 1 << iota // as name:value; the failure store indexes it
	Column
	Single // a message has only one value, so a filter with two is a mistake
)

// Members are those of triage.Entry. They are named, because that package lies above the filter's parser.
var table = []struct {
	name    string
	use     Use
	members []string // the first that is set has the value
	also    []string // a filter matches these too
}{
	{name: "type", use: Filter | Column, members: []string{"Task", "MessageType"}, also: []string{"ErrorType"}},
	{name: "key", use: Filter | Column | Single, members: []string{"Key"}},
	{name: "message_id", use: Column, members: []string{"MessageID"}},
	{name: "correlation_id", use: Column, members: []string{"CorrelationID"}},
	{name: "host", use: Filter | Column | Single, members: []string{"Host"}},
	{name: "release", use: Filter | Column | Single, members: []string{"Release"}},
	{name: "library", use: Filter | Single, members: []string{"Library"}},
}

// searched are the members in which words are found, beside the body, the error and the headers.
var searched = []string{"Cause", "FirstError", "ErrorType", "ID", "MessageID", "Token", "CorrelationID", "MessageType", "AppID", "Exchange", "Key", "Host", "Release"}

// Names returns the fields with this use.
func Names(use Use) (names []string) {
	for _, f := range table {
		if f.use&use != 0 {
			names = append(names, f.name)
		}
	}
	return names
}

// Readers returns a function for each field with this use. That returns the value, and then the others that a filter matches.
// Readers panics if Entry lacks a member, so call it when the program starts.
func Readers[Entry any](use Use) map[string]func(*Entry) []string {
	readers := map[string]func(*Entry) []string{}
	for _, f := range table {
		if f.use&use == 0 {
			continue
		}
		read, last := reader[Entry](slices.Concat(f.members, f.also)), len(f.members)-1
		readers[f.name] = func(e *Entry) []string {
			values := read(e)
			values[last] = cmp.Or(values[:last+1]...)
			return values[last:]
		}
	}
	return readers
}

// Searched is like [Readers], for the texts in which words are found.
func Searched[Entry any]() func(*Entry) []string { return reader[Entry](searched) }

func reader[Entry any](members []string) func(*Entry) []string {
	var indexes [][]int
	for _, name := range members {
		member, found := reflect.TypeFor[Entry]().FieldByName(name)
		if !found || member.Type.Kind() != reflect.String {
			panic("fields: an entry has no text " + name)
		}
		indexes = append(indexes, member.Index)
	}
	return func(e *Entry) []string {
		entry := reflect.ValueOf(e).Elem()
		values := make([]string, len(indexes))
		for i, index := range indexes {
			values[i] = entry.FieldByIndex(index).String()
		}
		return values
	}
}
