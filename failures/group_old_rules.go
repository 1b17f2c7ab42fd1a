package failures

// A new version of the grouping rules can give an error another group id. The group that older rules have stored for it
// may have an owner, a mute or a split, so its failures must still reach it.

import (
	"iter"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	previousRulesVersion = currentRulesVersion - 1

	firstRulesVersion = 0

	// firstJoiningVersion is the first version of the rules that joined groups by patterns.
	firstJoiningVersion = 1
)

// oldGroup is a group that older rules have stored for an error. Its record is nil if there is none.
type oldGroup struct {
	record  *groupRecord
	reading fingerprint.Group // the error, as those rules read it
}

// oldGroups yields the stored groups that older rules have made for a message's error, from the newest rules down to
// oldestVersion. It leaves out the message's present group.
func (mg *messageGrouper) oldGroups(m *parsedMessage, oldestVersion int) iter.Seq[oldGroup] {
	return func(yield func(oldGroup) bool) {
		for version := previousRulesVersion; version >= oldestVersion; version-- {
			reading := m.reading.Group(version)
			record := mg.group(reading.ID)
			madeByNewerRules := record != nil && record.Rules > version
			if record == nil || madeByNewerRules || reading.ID == m.entry.Group {
				continue
			}
			if !yield(oldGroup{record, reading}) {
				return
			}
		}
	}
}

func (mg *messageGrouper) newestOldGroup(m *parsedMessage) oldGroup {
	for old := range mg.oldGroups(m, firstRulesVersion) {
		return old
	}
	return oldGroup{}
}

// oldPatternGroup returns the pattern's group (see [messageGrouper.joinSimilarTitles]) to which older rules would have
// joined this error, or nil.
func (mg *messageGrouper) oldPatternGroup(m *parsedMessage) *groupRecord {
	for version := previousRulesVersion; version >= firstJoiningVersion; version-- {
		reading := m.reading.Group(version)
		if reading.ID == m.entry.Group {
			continue
		}
		if pattern := mg.storedPatternGroup(reading.Title); pattern != nil && pattern.Rules <= version {
			return pattern
		}
	}
	return nil
}

// oldGroupToUseInstead returns the old group that must get the message in place of current, its group by the present
// rules. The result is zero if there is none. Newer rules may make one group for errors that had several. The new group
// was joined to only one of those, so the others must go on getting their failures directly.
func (mg *messageGrouper) oldGroupToUseInstead(m *parsedMessage, current *groupRecord) (unjoined oldGroup) {
	// MayHaveMoved is a cheap test of whether any newer rule acts on this error.
	if m.keptInOldGroup || !fingerprint.MayHaveMoved(m.errorText) {
		return oldGroup{}
	}
	successor := current
	for old := range mg.oldGroups(m, firstJoiningVersion) {
		if !successor.takesOverFrom(old.record) {
			unjoined = old
		}
		successor = old.record
	}
	return unjoined
}

// takesOverFrom reports whether g takes over from old, a group of older rules. People then find the messages of g where
// they used to find those of old.
func (g *groupRecord) takesOverFrom(old *groupRecord) bool {
	listedTogether := old.Root == g.Root && old.Split <= 0
	return old.ID == g.ID || old.ID == g.Former || listedTogether
}

// keepOldGroups prepares stored messages for being grouped again. If older rules have made a group for a message, it
// changes the parsed message to name that group, so that the message need not move. It skips a message whose group by
// the present rules was split at a #.
func (mg *messageGrouper) keepOldGroups(bySeq map[int64]*parsedMessage, states []messageState) {
	groupOfBin := map[int64]string{}
	for _, state := range states {
		storedIn, known := groupOfBin[state.bin]
		if !known {
			storedIn = queryValue[string](mg.t, `SELECT group_id FROM {bins} WHERE id = $1`, state.bin)
			groupOfBin[state.bin] = storedIn
		}
		m := bySeq[state.seq]
		current := mg.groups[m.entry.Group]
		if storedIn != m.entry.Group && (current == nil || current.Split == 0) {
			mg.keepOldGroup(m, storedIn)
		}
	}
}

// keepOldGroup gives a message one of its old groups, if it has any. It prefers the group in which the message is
// stored, and then the newest.
func (mg *messageGrouper) keepOldGroup(m *parsedMessage, storedIn string) {
	for old := range mg.oldGroups(m, firstRulesVersion) {
		isNewest := !m.keptInOldGroup
		if isNewest || old.record.ID == storedIn {
			m.entry.Group = old.reading.ID
			m.group = old.reading
			m.keptInOldGroup = true
		}
	}
}

// countedGroups returns the groups that may have counted the values of this message's error (see [Blank]). storedIn is
// the id of the group that has the message. If some version of the rules gives the error that id, only that group is
// returned. Otherwise, as after a split, the groups of all versions are.
func (m *parsedMessage) countedGroups(storedIn string) (groups []fingerprint.Group) {
	for version := currentRulesVersion; version >= firstRulesVersion; version-- {
		g := m.reading.Group(version)
		if g.ID == storedIn {
			return []fingerprint.Group{g}
		}
		if len(groups) == 0 || groups[len(groups)-1].ID != g.ID {
			groups = append(groups, g)
		}
	}
	return groups
}
