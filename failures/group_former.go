package failures

import "github.com/holdfast-mq/holdfast/internal/message/fingerprint"

const (
	previousRules = currentRules - 1

	// firstJoiningRules are those of release be28898d, the first that joined groups by patterns.
	firstJoiningRules = 1
)

// storedBy returns the group that a version of the rules has stored for this error under another id, or nil.
func (mg *messageGrouper) storedBy(version int, r *parsedMessage) (*groupRecord, fingerprint.Group) {
	former := r.reading.Group(version)
	if g := mg.group(former.ID); g != nil && g.Rules <= version && former.ID != r.entry.Group {
		return g, former
	}
	return nil, former
}

// formerGroup returns the latest group that a former release has stored for this error, or nil.
func (mg *messageGrouper) formerGroup(r *parsedMessage) (g *groupRecord, former fingerprint.Group) {
	for version := previousRules; version >= 0 && g == nil; version-- {
		g, former = mg.storedBy(version, r)
	}
	return g, former
}

// formerPattern returns the pattern to which a former release would have joined this error, or nil.
func (mg *messageGrouper) formerPattern(r *parsedMessage) *groupRecord {
	for version := previousRules; version >= firstJoiningRules; version-- {
		former := r.reading.Group(version)
		if former.ID == r.entry.Group {
			continue
		}
		if g := mg.storedPattern(former.Title); g != nil && g.Rules <= version {
			return g
		}
	}
	return nil
}

// otherFormerGroup matters where the current rules make one group of several stored ones. own can be joined to only one
// of them, but each may have an owner or a mute, and so keeps getting its failures.
func (mg *messageGrouper) otherFormerGroup(r *parsedMessage, own *groupRecord) (other *groupRecord, as fingerprint.Group) {
	if r.keptInFormerGroup || !fingerprint.MayHaveMoved(r.errorText) {
		return nil, as
	}
	later := own
	for version := previousRules; version >= firstJoiningRules; version-- {
		g, former := mg.storedBy(version, r)
		if g == nil || g.ID == later.ID {
			continue
		}
		if g.ID != later.Former && (g.Root != later.Root || g.Split > 0) {
			other = g
			as = former
		}
		later = g
	}
	return other, as
}

// keepFormerGroups keeps messages that are read again in the groups that a former release gave them.
func (mg *messageGrouper) keepFormerGroups(bySeq map[int64]*parsedMessage, states []messageState) {
	groupOfBin := map[int64]string{}
	for _, m := range states {
		if _, asked := groupOfBin[m.bin]; !asked {
			groupOfBin[m.bin] = queryValue[string](mg.t, `SELECT group_id FROM {bins} WHERE id = $1`, m.bin)
		}
		r := bySeq[m.seq]
		if own := mg.groups[r.entry.Group]; groupOfBin[m.bin] != r.entry.Group && (own == nil || own.Split == 0) {
			mg.keepFormerGroup(r, groupOfBin[m.bin])
		}
	}
}

// keepFormerGroup prefers the group that the message is in, and then the latest.
func (mg *messageGrouper) keepFormerGroup(r *parsedMessage, present string) {
	for version := previousRules; version >= 0; version-- {
		if g, former := mg.storedBy(version, r); g != nil && (!r.keptInFormerGroup || g.ID == present) {
			r.entry.Group = former.ID
			r.group = former
			r.keptInFormerGroup = true
		}
	}
}

// countedGroups returns the groups that may have counted the values of a message that is now in the present one.
func (r *parsedMessage) countedGroups(present string) (groups []fingerprint.Group) {
	for version := currentRules; version >= 0; version-- {
		g := r.reading.Group(version)
		if g.ID == present {
			return []fingerprint.Group{g}
		}
		if len(groups) == 0 || groups[len(groups)-1].ID != g.ID {
			groups = append(groups, g)
		}
	}
	return groups
}
