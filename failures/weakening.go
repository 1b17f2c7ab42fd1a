package failures

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// A store's rules apply to all its users, but each server brings its own configuration. So one that starts with a stale
// or a minimal file could show hidden values, delete messages, or send replays to staging. This file decides whether a
// configuration weakens a store, and lets it do so only with a code for that very change. Start at
// [configuration.review].

// WeakeningError refuses a configuration that would weaken a store. Nothing was changed. It is an [ErrInvalid].
type WeakeningError struct {
	// Changes says in words what would become weaker.
	Changes []string

	// Code accepts these changes, once, if it is set as [Policy].AcceptWeakening.
	Code string
}

// Error lists the changes, and ends with the setting that accepts them.
func (e *WeakeningError) Error() string {
	return "this configuration would weaken the failure store for all its users:\n  - " + strings.Join(e.Changes, "\n  - ") +
		"\nIf you did not mean that, use the same file as the store's other serves. To accept it, add this setting to serve's file:\n" +
		"accept_weakening: " + e.Code
}

// Unwrap returns [ErrInvalid].
func (e *WeakeningError) Unwrap() error { return ErrInvalid }

// configuration is what a server, or a call of [Store.SetPolicy], writes to a store.
type configuration struct {
	policy *Policy // nil keeps the stored one
	accept string  // see [Policy].AcceptWeakening

	brokers     []Broker // only their names, ids and drivers matter, and a driver may be nil
	onlyWatches bool

	// previous is the configuration that this one replaces in a reload, if the store has got that one.
	previous *configuration
}

func newConfiguration(c ServerConfig) configuration {
	next := configuration{brokers: c.Brokers, onlyWatches: c.OnlyWatches}
	if c.Policy != nil {
		next.policy = new(c.Policy.withDefaults())
		next.accept = c.Policy.AcceptWeakening
	}
	return next
}

// CheckConfig returns a [WeakeningError] if a server with this configuration would refuse to start. Otherwise it returns
// the changes that [Policy].AcceptWeakening accepts, if any. It writes nothing, and also works before [Store.Migrate].
func (s *Store) CheckConfig(ctx context.Context, c ServerConfig) (accepted []string, err error) {
	return newConfiguration(c).check(ctx, s.db)
}

// CheckConfig is [Store.CheckConfig] for this server. [Server.Run] checks that too, so call it only to learn the answer
// before you stop another server. After [Server.TakeOverFrom], it needs no database if the rules and brokers are the same.
func (s *Server) CheckConfig(ctx context.Context) error {
	if s.config.repeatsPolicy() && !slices.ContainsFunc(s.config.brokers, s.config.isNewBroker) {
		return nil
	}
	_, err := s.config.check(ctx, s.store.db)
	return err
}

func (c configuration) check(ctx context.Context, db database) (accepted []string, err error) {
	err = db.ReadBeforeMigration(ctx, "comparing the configuration with the failure store", db.scoped(func(t *tx) (err error) {
		accepted, err = c.withoutRepeats(t).review(t)
		return err
	}))
	if errors.Is(err, ErrNoStore) {
		return nil, nil
	}
	return accepted, err
}

// apply writes the configuration, unless that weakens the store. The review is repeated under the lock, because another
// server may have added a rule since the last check.
func (c configuration) apply(t *tx, by Act) error {
	c = c.withoutRepeats(t)
	accepted, err := c.review(t)
	if err != nil {
		return err
	}
	for _, change := range accepted { // a line for each, because the log cuts a long text
		by.audit(t, Event{Action: actionWeakened, Detail: change})
	}
	for _, b := range c.brokers {
		if b.ID != "" {
			t.SaveSettingText(brokerIDKey(b.Name), b.ID)
		}
		if known, changed := t.queueNames().Updated(b.Name, b.scanner()); changed {
			saveQueueNames(t, b.Name, known)
		}
	}
	if c.policy != nil {
		savePolicy(t, *c.policy, by)
	}
	return nil
}

// withoutRepeats leaves out what a reload does not change. Another server may have changed that in the store since. A
// reload for a new password or a revoked token must neither undo that change, nor fail because of it.
func (c configuration) withoutRepeats(t *tx) configuration {
	if c.repeatsPolicy() && hasStoredRules(t) { // a store without any may have been created again
		c.policy = nil
	}
	c.brokers = slices.DeleteFunc(slices.Clone(c.brokers), func(b Broker) bool {
		return !c.isNewBroker(b) && t.SettingText(brokerIDKey(b.Name)) != ""
	})
	return c
}

func (c configuration) repeatsPolicy() bool {
	return c.previous != nil && c.accept == c.previous.accept && c.policy.sameRules(c.previous.policy)
}

func (c configuration) isNewBroker(b Broker) bool {
	return c.previous == nil || !slices.ContainsFunc(c.previous.brokers, func(old Broker) bool { return old.Name == b.Name && old.ID == b.ID })
}

func hasStoredRules(t *tx) bool {
	return len(t.SettingTexts(failuredb.SettingPolicy, failuredb.SettingTeams)) > 0
}

// The actions in the audit log that change a store's rules.
const (
	actionPolicyChanged = "policy changed"
	actionTeamsChanged  = "teams changed"
	actionWeakened      = "weakening accepted"
)

// review returns the ways in which the configuration weakens the store, or a [WeakeningError] if it does not accept
// them. It may only read what no migration changes.
func (c configuration) review(t *tx) (accepted []string, err error) {
	before := ownership{policy: loadPolicy(t), index: t.rules().teams.index, names: t.queueNames()}
	after, err := c.appliedTo(before)
	if err != nil {
		return nil, err
	}
	changes := droppedRules(before.policy, after)
	if isUnused := t.Counters[counterArrived] == 0 && !hasStoredRules(t); !isUnused { // nobody has chosen a new store's defaults
		changes = append(changes, shorterRetentions(before, after, t.knownSources())...)
	}
	moves, newIDs := c.movedBrokers(t)
	changes = append(changes, moves...)
	if len(changes) == 0 {
		return nil, nil
	}
	// The code covers the last change of the rules, and accepting is such a change. So a line that stays in a file cannot
	// drop the rule a second time, after somebody has brought it back.
	lastChange := queryValue[int64](t, `SELECT coalesce(max(seq), 0) FROM {audit} WHERE action = ANY($1)`,
		[]string{actionPolicyChanged, actionTeamsChanged, actionWeakened})
	digest := sha256.Sum256(fmt.Appendf(nil, "%d %q %q", lastChange, changes, newIDs))
	code := fmt.Sprintf("change-%.6x", digest) // with the word, YAML and templates never take it for a number
	if c.accept != code {
		return nil, &WeakeningError{Changes: changes, Code: code}
	}
	return changes, nil
}

// ownership is all that decides a queue's team, and so its retention.
type ownership struct {
	policy Policy
	index  *teams.Index // nil without teams
	names  resolve.Table
}

func (o ownership) teamOf(s Source) string {
	if o.index == nil {
		return ""
	}
	return o.index.Of(o.names, s.Broker, s.Queue)
}

// candidates returns the teams that may own a queue once its service's name is known.
func (o ownership) candidates(s Source) []string {
	if o.index == nil {
		return []string{""}
	}
	return o.index.Candidates(o.names, s.Broker, s.Queue)
}

// newOwners returns the teams to which a queue goes, each with the verb for that. A consumer may record the queue's name
// at any time, without a review, so a team that can get the queue that way counts when it first becomes a candidate.
func newOwners(before, after ownership, successors map[string]string, s Source) map[string]string {
	owners := map[string]string{}
	for _, team := range after.candidates(s) {
		owners[team] = "may move"
	}
	owners[after.teamOf(s)] = "moves"
	for _, team := range append(before.candidates(s), before.teamOf(s)) {
		if successor, hasSuccessor := successors[team]; hasSuccessor || team == "" {
			delete(owners, successor)
		}
	}
	return owners
}

// appliedTo returns what the store will have after the configuration. Even the same teams may then own other queues:
// see [resolve.Known].MatchesSpellings.
func (c configuration) appliedTo(before ownership) (after ownership, err error) {
	after = ownership{policy: before.policy, index: before.index, names: resolve.Table{}}
	maps.Copy(after.names, before.names)
	for _, b := range c.brokers {
		after.names[b.Name], _ = before.names.Updated(b.Name, b.scanner())
	}
	if c.policy != nil {
		after.policy = *c.policy
		after.index, err = indexTeams(c.policy.Teams)
	}
	return after, err
}

// droppedRules describes the rules of was that are gone, and that no wider rule has replaced.
func droppedRules(was Policy, after ownership) (changes []string) {
	now := after.policy
	compare := func(setting string, rules []string, isKept func(string) bool) {
		for _, rule := range slices.Sorted(slices.Values(rules)) {
			if !isKept(rule) {
				changes = append(changes, fmt.Sprintf("%s loses %q", setting, rule))
			}
		}
	}
	compare("hide.headers", was.Hide.Headers, now.Hide.rules().NamesHeader)
	for _, field := range slices.Sorted(slices.Values(was.Hide.Fields)) {
		if rules := now.Hide.rules(); !rules.CoversField(field) {
			changes = append(changes, fmt.Sprintf("hide.fields loses %q%s", field, adviceOnParent(rules, field)))
		}
	}
	// Where a queue has several names, a wildcard may only hide the messages that an exact name drops.
	hasSpellings := slices.ContainsFunc(slices.Collect(maps.Values(after.names)), func(k resolve.Known) bool { return k.MatchesSpellings })
	compare("sensitive_keys", was.SensitiveKeys, func(pattern string) bool { return now.secrets().Includes(pattern, hasSpellings) })
	successors := successorsOfTeams(was.Teams, now.Teams)
	compare("teams", was.teamNames(), func(name string) bool { return successors[name] != "" })
	if was.Approval && !now.Approval {
		changes = append(changes, "approval is turned off")
	}
	return changes
}

// adviceOnParent explains why customer does not replace customer.email, although it looks wider: in a text, such as a
// header or a string in a body, a rule finds only its last name. It returns "" if no rule hides a parent of the field.
func adviceOnParent(rules redact.Rules, field string) string {
	names := redact.Names(field)
	for depth := 1; depth < len(names); depth++ {
		if parent := strings.Join(names[:depth], "."); rules.CoversField(parent) {
			return fmt.Sprintf(": keep it beside %q, which does not hide a text such as %s=VALUE", parent, names[len(names)-1])
		}
	}
	return ""
}

// shorterRetentions describes where messages would be removed sooner: in the store as a whole, in a team, or in one of
// the sources because that changes its team. It does not repeat for each queue what it has said of its team or the
// store, so that the list stays short, and a queue's first failure rarely changes the code.
func shorterRetentions(before, after ownership, sources []placedSource) (changes []string) {
	successors := successorsOfTeams(before.policy.Teams, after.policy.Teams)
	for _, r := range []struct {
		setting string
		state   State
	}{{"retention.waiting_days", Waiting}, {"retention.closed_days", Discarded}} {
		fall := func(oldTeam, newTeam string) string {
			return describeFall(before.policy.forTeam(oldTeam).retentionFor(r.state), after.policy.forTeam(newTeam).retentionFor(r.state))
		}
		common := fall("", "")
		if common != "" {
			changes = append(changes, r.setting+" "+common)
		}
		for _, oldTeam := range slices.Sorted(maps.Keys(successors)) {
			if own := fall(oldTeam, successors[oldTeam]); own != "" && own != common {
				changes = append(changes, fmt.Sprintf("%s of team %s %s", r.setting, successors[oldTeam], own))
			}
		}
		moved := map[string]bool{} // a queue is in sources once for each of its failure queues
		for _, s := range sources {
			oldTeam := before.teamOf(s.Source)
			for newTeam, verb := range newOwners(before, after, successors, s.Source) {
				if own := fall(oldTeam, newTeam); own != "" && own != common {
					moved[fmt.Sprintf("the queue %q on the broker %q %s from %s to %s, so its %s %s",
						s.Queue, s.Broker, verb, describeOwner(oldTeam), describeOwner(newTeam), r.setting, own)] = true
				}
			}
		}
		changes = append(changes, slices.Sorted(maps.Keys(moved))...)
	}
	return changes
}

// describeFall returns "" unless the second retention is shorter.
func describeFall(was, now time.Duration) string {
	switch {
	case !isShorterRetention(now, was):
		return ""
	case was == 0:
		return "falls from no limit to " + formatPeriod(now)
	}
	return "falls from " + formatPeriod(was) + " to " + formatPeriod(now)
}

func describeOwner(team string) string {
	if team == "" {
		return "no team"
	}
	return "team " + team
}

// movedBrokers describes the names that now lead to another broker, and returns those brokers' ids. Another host is no
// such move, because a tunnel or a new node looks the same, unless the store knows that host under another name.
func (c configuration) movedBrokers(t *tx) (changes, newIDs []string) {
	if c.onlyWatches && !t.takesMessages() { // no message can go astray
		return nil, nil
	}
	byName := func(a, b Broker) int { return strings.Compare(a.Name, b.Name) }
	for _, b := range slices.SortedFunc(slices.Values(c.brokers), byName) {
		if move := describeMove(t, b); move != "" {
			changes = append(changes, fmt.Sprintf("the name %q now %s, which would get the replays of its stored messages", b.Name, move))
			newIDs = append(newIDs, b.ID)
		}
	}
	return changes, newIDs
}

// describeMove returns "" unless the name of b has certainly meant another broker so far.
func describeMove(t *tx, b Broker) string {
	id := queues.BrokerID(b.ID)
	match := id.Match(queues.BrokerID(t.SettingText(brokerIDKey(b.Name))))
	if match == queues.OtherBroker {
		return "means another virtual host or kind of broker"
	}
	if match != queues.OtherHost {
		return ""
	}
	for _, key := range slices.Sorted(slices.Values(queryColumn[string](t, `SELECT name FROM {settings} WHERE name LIKE $1`, brokerIDKey("%")))) {
		if id.Match(queues.BrokerID(t.SettingText(key))) == queues.SameBroker {
			return fmt.Sprintf("has the address of the broker %q", strings.TrimPrefix(key, failuredb.PrefixBrokerID))
		}
	}
	return ""
}
