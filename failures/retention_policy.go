package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// Policy is the rules of a store. They are kept in it, so that all its users obey the same ones.
type Policy struct {
	// Approval lets a plan start only after a second person has approved it.
	Approval bool `json:"approval"`

	// KeepClosed is how long a message stays after a plan has dealt with it, and so how long a
	// discard can be undone. 0 means 14 days.
	KeepClosed time.Duration `json:"keep_closed_ns"`

	// KeepWaiting is how long a message may wait in the store. 0 means for ever.
	KeepWaiting time.Duration `json:"keep_waiting_ns"`

	// Hide names sensitive values. If it changes, the store indexes all messages again.
	Hide Hiding `json:"hide,omitzero"`

	// SensitiveKeys names messages that carry a credential, with the patterns of a consumer's SensitiveKeys. The store
	// drops them when they arrive. No plan replays or gives back those that it has already.
	SensitiveKeys []string `json:"sensitive_keys,omitempty"`

	// Teams divide the source queues among them. A view from [Store.Within] does not show them.
	Teams []Team `json:"-"`

	// AcceptWeakening is the Code of a [WeakeningError]. It accepts the changes that the error has listed, once, and has
	// no effect after that. It is not stored.
	AcceptWeakening string `json:"-"`
}

// sameRules reports whether a store would keep the same for both policies. Either may be nil.
func (p *Policy) sameRules(other *Policy) bool {
	if p == nil || other == nil {
		return p == other
	}
	stored := func(p *Policy) string {
		text, _ := json.Marshal([]any{p, p.Teams}) // they have only texts and numbers
		return string(text)
	}
	return stored(p) == stored(other)
}

func (p Policy) withDefaults() Policy {
	p.KeepClosed = cmp.Or(p.KeepClosed, 14*day)
	return p
}

// String describes the policy for people.
func (p Policy) String() string {
	waiting := "for ever"
	if p.KeepWaiting > 0 {
		waiting = "for " + formatPeriod(p.KeepWaiting)
	}
	approval := "need no approval"
	if p.Approval {
		approval = "need the approval of a second person"
	}
	text := fmt.Sprintf("failed messages stay %s, others for %s; plans %s", waiting, formatPeriod(p.withDefaults().KeepClosed), approval)
	if hidden := slices.Concat(p.Hide.Headers, p.Hide.Fields); len(hidden) > 0 {
		text += "; hidden are " + strings.Join(hidden, ", ")
	}
	if len(p.SensitiveKeys) > 0 {
		text += "; never stored or replayed are " + strings.Join(p.SensitiveKeys, ", ") + topicListCaveat(p.secrets())
	}
	return text
}

// topicListCaveat returns a caveat to the policy's claim that secret messages are never stored, or "". Kafka's queue
// */GROUP has a second name, a,b/GROUP, after the topics that it reads. A pattern cannot have a comma, so people write
// a?b/GROUP. But if a wildcard matches only such a second name, the store keeps the queue's messages, and only hides
// them.
func topicListCaveat(rule sensitive.Rule) string {
	if !slices.ContainsFunc(rule.QueuePatterns(), func(p sensitive.QueuePattern) bool { return p.AsTopicList() != "" }) {
		return ""
	}
	return " (but if a ? stands for the comma in a list of Kafka's topics, those messages are stored and only hidden: write queue:*/GROUP)"
}

func formatPeriod(d time.Duration) string {
	if d%day == 0 {
		return textfmt.Count(int64(d/day), "day")
	}
	return d.String()
}

func loadPolicy(t *tx) Policy {
	p := t.rules().policy
	p.Teams = slices.Clone(p.Teams) // callers may change them
	return p
}

// SetPolicy replaces the policy, and logs it if that changes something. It returns a [WeakeningError] if p drops a rule
// or a team, or shortens a retention, unless p.AcceptWeakening accepts that.
func (s *Store) SetPolicy(ctx context.Context, p Policy, by Act) error {
	if err := p.check(nil); err != nil {
		return err
	}
	return by.transact(ctx, s.db, "setting the policy", func(t *tx) error {
		return newConfiguration(ServerConfig{Policy: &p}).apply(t, by)
	})
}

// check refuses a policy that cannot work, on these brokers or at all. p may be nil.
func (p *Policy) check(brokers []Broker) error {
	if p == nil {
		return nil
	}
	if p.KeepClosed < 0 || p.KeepWaiting < 0 {
		return errorf(ErrInvalid, "a retention cannot be negative")
	}
	if _, err := indexTeams(p.Teams); err != nil {
		return err
	}
	return p.checkSensitiveKeys(brokers)
}

// savePolicy stores a policy that [configuration.review] has passed.
func savePolicy(t *tx, p Policy, by Act) {
	was := loadPolicy(t)
	if isShorterRetention(p.KeepWaiting, was.KeepWaiting) {
		suspendRemovalOfWaiting(t, p.KeepWaiting)
	}
	secretsChanged := saveSecretsDigest(t, p, t.queueNames())
	if secretsChanged || !was.Hide.equal(p.Hide) {
		reindexAfterHidingChange(t, by)
	}
	if t.EncodeRecord(was) != t.EncodeRecord(p) {
		t.SaveSetting(failuredb.SettingPolicy, p)
		by.audit(t, Event{Action: actionPolicyChanged, Detail: p.String()})
	}
	saveTeams(t, p, by)
}

// retentionFor returns how long a message stays in a state; 0 is for ever.
func (p Policy) retentionFor(s State) time.Duration {
	switch s {
	case Waiting:
		return p.KeepWaiting
	case Sent, Retrying: // the outcome is open; [Store.Expire] ends that wait
		return 0
	}
	return p.KeepClosed
}

// retentions returns the different periods for which the store and its teams keep messages in a state, shortest first.
// It leaves out 0, which is for ever.
func (p Policy) retentions(s State) []time.Duration {
	all := []time.Duration{p.retentionFor(s)}
	for _, team := range p.Teams {
		all = append(all, p.forTeam(team.Name).retentionFor(s))
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(keep time.Duration) bool { return keep == 0 })
}

// shortestFor returns the policy with the shortest retention that applies to any of these queues.
func (p Policy) shortestFor(t *tx, sources []Source) Policy {
	shortest := p
	for i, source := range sources {
		ofTeam := p.forTeam(t.teamOf(source))
		if i == 0 || ofTeam.KeepClosed < shortest.KeepClosed {
			shortest.KeepClosed = ofTeam.KeepClosed
		}
		if i == 0 || isShorterRetention(ofTeam.KeepWaiting, shortest.KeepWaiting) {
			shortest.KeepWaiting = ofTeam.KeepWaiting
		}
	}
	return shortest
}

// isShorterRetention reports whether a is shorter than b, where 0 is for ever.
func isShorterRetention(a, b time.Duration) bool {
	return a > 0 && (b == 0 || a < b)
}
