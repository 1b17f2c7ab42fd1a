package failures

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/fingerprint"
)

// maxCompared is how many of the latest groups a new title is compared with.
const maxCompared = 500

// findPatterns looks for new titles that differ from others only in a value, and joins the stored ones among those.
func (mg *messageGrouper) findPatterns(parsed []*parsedMessage) {
	fresh := map[string]bool{}
	for _, r := range parsed {
		if mg.groups[r.entry.Group] == nil && !r.group.Exact {
			fresh[r.group.Title] = true
		}
	}
	if len(fresh) == 0 {
		return
	}
	titles := slices.Collect(maps.Keys(fresh))
	stored := slices.DeleteFunc(queryRecords[groupRecord](mg.t, `SELECT record FROM {groups} WHERE id IN (SELECT group_id FROM {bins} ORDER BY id DESC LIMIT $1)`, maxCompared),
		func(g *groupRecord) bool { return !g.Joinable || g.Mixed })
	for _, g := range stored {
		titles = append(titles, g.Title)
	}
	mg.patterns = fingerprint.Join(titles)
	for _, g := range stored {
		if p := mg.patterns[g.Title]; p != "" && g.Root != p.ID() {
			mg.joinStored(g, p)
		}
	}
}

// joinStored leaves a group alone once a person has changed it, or the group that it belongs to.
func (mg *messageGrouper) joinStored(g *groupRecord, p fingerprint.Pattern) {
	if g.Root != g.ID {
		if root := mg.group(g.Root); root == nil || !root.Joinable {
			return
		}
	}
	from, to := mg.group(g.ID).Root, mg.patternGroup(p).Root
	if from == to {
		return
	}
	for _, id := range queryColumn[string](mg.t, `SELECT id FROM {groups} WHERE root = $1`, from) {
		member := mg.group(id)
		if member.Root = to; id != from {
			member.Earlier = append(member.Earlier, from)
		}
		member.save(mg.t)
	}
}

func (mg *messageGrouper) patternGroup(p fingerprint.Pattern) *groupRecord {
	id := p.ID()
	if mg.group(id) == nil {
		mg.groups[id] = &groupRecord{ID: id, Root: id, Title: sanitize(string(p), maxLine), Mixed: true, Joinable: true, Rules: currentRules}
		mg.groups[id].save(mg.t)
	}
	return mg.groups[id]
}

// parentFor returns the group that a new one is joined to, or nil.
func (mg *messageGrouper) parentFor(r *parsedMessage) *groupRecord {
	if r.group.Exact {
		return nil
	}
	p := mg.patterns[r.group.Title]
	if known := mg.groups[p.ID()]; p != "" && known != nil {
		return known
	}
	var ids []string
	for _, p := range fingerprint.Patterns(r.group.Title) {
		ids = append(ids, p.ID())
	}
	if len(ids) > 0 {
		if known := queryColumn[string](mg.t, `SELECT id FROM {groups} WHERE id = ANY($1) ORDER BY id`, ids); len(known) > 0 {
			return mg.group(known[0])
		}
	}
	if p == "" {
		return nil
	}
	return mg.patternGroup(p)
}

// formerGroup returns the group that release e3ab7eb has stored for this error under another id, or nil.
func (mg *messageGrouper) formerGroup(r *parsedMessage) (*groupRecord, fingerprint.Group) {
	former := fingerprint.Former(r.errorText)
	if g := mg.group(former.ID); g != nil && g.Rules < currentRules && former.ID != r.entry.Group {
		return g, former
	}
	return nil, former
}

// keepFormerGroups keeps messages that are read again in the groups that release e3ab7eb gave them.
func (mg *messageGrouper) keepFormerGroups(bySeq map[int64]*parsedMessage, states []messageState) {
	groupOfBin := map[int64]string{}
	for _, b := range mg.bins {
		groupOfBin[b.id] = b.group
	}
	for _, m := range states {
		r := bySeq[m.seq]
		if own := mg.groups[r.entry.Group]; groupOfBin[m.bin] == r.entry.Group || own != nil && own.Split > 0 {
			continue
		}
		if g, former := mg.formerGroup(r); g != nil {
			r.entry.Group, r.group = former.ID, former
		}
	}
}

// formerMembers returns the groups that belonged to g before it was joined to a wider pattern. Its id still selects them.
func formerMembers(t *tx, g *groupRecord) (ids []string) {
	if g.Root == g.ID || !g.Mixed {
		return nil
	}
	for _, member := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE root = $1`, g.Root) {
		if slices.Contains(member.Earlier, g.ID) {
			ids = append(ids, member.ID)
		}
	}
	return ids
}
