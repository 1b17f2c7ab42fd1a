package incident

import (
	"cmp"
	"strings"
)

// RenameTeam gives a team's incidents its new name. It keeps their ids, so that they are not announced again.
func (l *List) RenameTeam(from, to string) {
	for _, e := range l.Entries() {
		if e.Team != from {
			continue
		}
		e.Team = to
		if e.Owner == from {
			e.Owner = to
		}
		// These are raised again and again, under keys and events that have the team's name.
		if e.OfGroup() || e.Kind == TeamFull || e.Kind == BrokerLost {
			l.rekey(e, from, to)
		}
	}
}

// rekey replaces the team's name in the entry's key and events.
func (l *List) rekey(e *Entry, from, to string) {
	key := replaceLastPart(e.Key, from, to)
	if l.Open[e.Key] == e {
		if l.Open[key] != nil { // left by an earlier team of that name
			return
		}
		delete(l.Open, e.Key)
		l.Open[key] = e
	}
	e.FirstKey = cmp.Or(e.FirstKey, e.Key)
	e.Key = key
	e.Event = replaceLastPart(e.Event, from, to)
	for receiver, told := range e.Told {
		told.Event = replaceLastPart(told.Event, from, to)
		e.Told[receiver] = told
	}
}

// replaceLastPart replaces the last occurrence of from as a whole part of path, in which slashes separate the parts.
func replaceLastPart(path, from, to string) string {
	at := strings.LastIndex(path+"/", "/"+from+"/")
	if at < 0 {
		return path
	}
	return path[:at+1] + to + path[at+1+len(from):]
}

// RenameReceiver moves the record of what a receiver has been sent to its new name.
func (l *List) RenameReceiver(from, to string) {
	for _, e := range l.Entries() {
		if told, subscribed := e.Told[from]; subscribed {
			delete(e.Told, from)
			e.Told[to] = told
		}
	}
}
