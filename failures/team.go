package failures

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// Team owns some source queues. It has its own notes, notifications, retention and size limit. See the manual's page on [access].
//
// [access]: https://github.com/holdfast-mq/holdfast/blob/main/docs/run/access.md
type Team struct {
	// Name has up to 63 lower-case letters, digits, - and _, with a letter first.
	Name string `json:"name"`

	// Owns selects the team's queues. It may use only the fields broker and queue. A queue belongs to the first team
	// whose filter matches it.
	Owns Filter `json:"owns"`

	// KeepClosed and KeepWaiting replace those of the [Policy], unless they are 0.
	KeepClosed  time.Duration `json:"keep_closed_ns,omitempty"`
	KeepWaiting time.Duration `json:"keep_waiting_ns,omitempty"`

	// MaxBytes limits the headers and bodies of its stored messages, in all states. At the limit, a [Server] removes
	// messages that have been dealt with. Until there is room, it leaves new ones on the broker. 0 means no limit.
	MaxBytes int64 `json:"max_bytes,omitempty"`

	// Notifier gets its notifications instead of [ServerConfig].Notifier. It may be nil, and is not stored.
	Notifier Notifier `json:"-"`
}

// teamsRecord is the stored list of teams. The names of its fields are stored as JSON.
type teamsRecord struct {
	Teams []Team

	// Since is when the store got its first team. Until then, a group had the same notes for all its queues.
	Since time.Time

	text  string       // the JSON from which it was decoded
	index *teams.Index // finds the team of a queue
}

// indexTeams checks the teams, and parses their filters.
func indexTeams(all []Team) (*teams.Index, error) {
	index := &teams.Index{}
	for _, team := range all {
		if err := index.Add(team.Name, string(team.Owns)); err != nil {
			return nil, errorf(ErrInvalid, "%v", err)
		}
		if min(team.KeepClosed, team.KeepWaiting) < 0 || team.MaxBytes < 0 {
			return nil, errorf(ErrInvalid, "the retention and the size limit of team %s cannot be negative", team.Name)
		}
	}
	return index, nil
}

// lastTeams caches the last result of decodeTeams, so that not every transaction has to parse all filters.
var lastTeams atomic.Pointer[teamsRecord]

func decodeTeams(text string) (*teamsRecord, error) {
	if last := lastTeams.Load(); last != nil && last.text == text {
		return last, nil
	}
	r := &teamsRecord{text: text}
	if err := json.Unmarshal([]byte(text), r); err != nil {
		return nil, err
	}
	index, err := indexTeams(r.Teams)
	if err != nil {
		return nil, err
	}
	r.index = index
	lastTeams.Store(r)
	return r, nil
}

func (t *tx) hasTeams() bool { return len(t.rules().teams.Teams) > 0 }

// teamOf returns the team that owns a queue, or "". All queues without a team count as one more team, named "".
func (t *tx) teamOf(source Source) string {
	if !t.hasTeams() {
		return ""
	}
	rules := t.rules()
	name, known := rules.teamBySource[source]
	if !known {
		name = rules.teams.index.Of(rules.names, source.Broker, source.Queue)
		rules.teamBySource[source] = name
	}
	return name
}

// teamOfAll returns the team that owns all of these queues, or "".
func (t *tx) teamOfAll(sources []Source) string {
	if len(sources) == 0 {
		return ""
	}
	first := t.teamOf(sources[0])
	if slices.ContainsFunc(sources, func(source Source) bool { return t.teamOf(source) != first }) {
		return ""
	}
	return first
}

// asTeam narrows the transaction's scope to the queues of a team while do runs.
func (t *tx) asTeam(name string, do func()) {
	outer := t.scope
	if t.hasTeams() {
		// An empty Broker asks whether the scope has a queue on every broker, and the answer here is no.
		t.scope = &queueScope{includes: func(source Source) bool { return source.Broker != "" && t.teamOf(source) == name }, outer: outer}
	}
	do()
	t.scope = outer
}

func (p Policy) teamNames() (names []string) {
	for _, team := range p.Teams {
		names = append(names, team.Name)
	}
	return names
}

// forTeam returns the policy with the retention of a team.
func (p Policy) forTeam(name string) Policy {
	for _, team := range p.Teams {
		if team.Name == name {
			p.KeepClosed = cmp.Or(team.KeepClosed, p.KeepClosed)
			p.KeepWaiting = cmp.Or(team.KeepWaiting, p.KeepWaiting)
		}
	}
	return p
}

// saveTeams stores the teams of p, and records that in the audit log. It does nothing if the store has these teams
// already.
func saveTeams(t *tx, p Policy, by Act) {
	was := t.rules().teams
	if len(was.Teams)+len(p.Teams) == 0 || t.EncodeRecord(was.Teams) == t.EncodeRecord(p.Teams) {
		return
	}
	// Any change may move a queue to a shorter retention, and its team must be warned first. The suspension applies to
	// all teams, so it is as long as the longest retention needs.
	if retentions := p.retentions(Waiting); len(retentions) > 0 {
		suspendRemovalOfWaiting(t, slices.Max(retentions))
	}
	since := was.Since
	if len(was.Teams) == 0 {
		since = t.Now
	}
	t.SaveSetting(failuredb.SettingTeams, teamsRecord{Teams: p.Teams, Since: since})
	followRenamedTeams(t, was.Teams, p.Teams)
	var described []string
	for _, team := range p.Teams {
		described = append(described, team.describe())
	}
	by.audit(t, Event{Action: actionTeamsChanged, Detail: cmp.Or(strings.Join(described, "; "), "there are none")})
}

func (team Team) describe() string {
	text := fmt.Sprintf("%s owns %s", team.Name, team.Owns)
	if team.KeepWaiting > 0 {
		text += ", keeps failed messages for " + formatPeriod(team.KeepWaiting)
	}
	if team.KeepClosed > 0 {
		text += ", keeps closed messages for " + formatPeriod(team.KeepClosed)
	}
	if team.MaxBytes > 0 {
		text += ", may store " + formatBytes(team.MaxBytes)
	}
	return text
}

// followRenamedTeams moves the incidents of a renamed team to its new name. Without that, its webhook would get each
// alarm again, and never the end of the first one.
func followRenamedTeams(t *tx, before, after []Team) {
	for oldName, newName := range successorsOfTeams(before, after) {
		if newName == oldName {
			continue
		}
		state := loadIncidents(t)
		state.RenameTeam(oldName, newName)
		state.RenameReceiver(receiverKey("webhook", oldName), receiverKey("webhook", newName))
		state.save(t)
	}
}

// successorsOfTeams maps the name of each earlier team to the name that it has now, and leaves out those that are gone.
// A team counts as renamed if its name is gone, and a new team has the same filter, whatever the order of its parts.
func successorsOfTeams(before, after []Team) map[string]string {
	partsOf := func(team Team) []string { return slices.Sorted(slices.Values(team.Owns.Parts())) }
	added := teamsNotIn(before, after)
	successors := map[string]string{}
	for _, old := range before {
		if slices.ContainsFunc(after, func(team Team) bool { return team.Name == old.Name }) {
			successors[old.Name] = old.Name
		} else if i := slices.IndexFunc(added, func(team Team) bool { return slices.Equal(partsOf(team), partsOf(old)) }); i >= 0 {
			successors[old.Name] = added[i].Name
			added = slices.Delete(added, i, i+1)
		}
	}
	return successors
}

// teamsNotIn returns the candidates whose names are not in list.
func teamsNotIn(list, candidates []Team) []Team {
	return slices.DeleteFunc(slices.Clone(candidates), func(candidate Team) bool {
		return slices.ContainsFunc(list, func(team Team) bool { return team.Name == candidate.Name })
	})
}
