package failures

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// QueueRules say what a broker does with the messages of a queue, such as its limits.
type QueueRules = queues.Rules

// Risk is one way in which a plan may go wrong.
type Risk = queues.Risk

// moveKinds has the kinds of plans that the check knows. An answer copies no message.
var moveKinds = map[Kind]queues.Kind{Replay: queues.Replay, GiveBack: queues.GiveBack, Discard: queues.Discard, Answer: queues.Discard}

func (r *Request) move() queues.Move {
	m := queues.Move{Kind: moveKinds[r.Kind], Paced: r.Rate > 0, Expires: r.Expiration != "" && r.Expiration != triage.ExpirationDrop}
	for _, code := range r.AcceptRisks {
		m.Accepted = append(m.Accepted, queues.Code(code))
	}
	return m
}

// risksAt checks what is left to send to a target.
func (p *Plan) risksAt(t Target, left int64) []Risk {
	m := p.move()
	m.Count = left
	m.Size = t.Bytes / max(t.Count, 1)
	m.Ours = t.Ours
	m.Origins = queues.Origins{Seen: p.MixedOrigins}
	m.Message.Republisher = t.Republisher
	to := t.Seen.target(p.targetName(t))
	if len(to.DeadLetters) > 1 && !t.Ours {
		m.Message.AlsoIn = to.DeadLetters
	}
	return queues.Check(m, queues.FailureQueue{}, to)
}

func (s *Sighting) target(name string) queues.Target {
	if s.At.IsZero() || s.Trouble != "" && s.Rules.Unread == "" {
		return queues.Target{Name: name, Ready: -1, Consumers: -1}
	}
	return queues.Target{Name: name, Ready: s.Ready, Consumers: s.Consumers, Detour: s.Detour, Rules: s.rules()}
}

// Risks returns those of a replay, as far as a server has seen its queues, the gravest first. The plan must come from
// [Plans.Get]. At each start a server looks again, and stops the plan at a refusal.
func (p *Plan) Risks(s *Status) (all []Risk) {
	if p.Kind != Replay || p.Stage.Final() {
		return nil
	}
	for _, t := range p.Targets {
		if !p.Sighted(t, s) {
			t.Seen = Sighting{}
		}
		all = append(all, p.risksAt(t, min(t.Count, p.ToGo()))...)
	}
	slices.SortStableFunc(all, func(a, b Risk) int { return cmp.Compare(b.Level, a.Level) })
	return all
}

// AcceptRisks adds to [Request].AcceptRisks of a plan that does not run.
func (ps Plans) AcceptRisks(ctx context.Context, id int64, codes []string, by Act) error {
	if _, err := queues.ParseCodes(codes); err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	if len(codes) == 0 {
		return nil
	}
	return ps.change(ctx, id, by, "start", []Stage{Ready, Paused, Stopped}, func(t *tx, p *planRecord) error {
		for _, code := range codes {
			if !slices.Contains(p.AcceptRisks, code) {
				p.AcceptRisks = append(p.AcceptRisks, code)
				p.Approver = "" // who has approved a plan without this risk
				by.audit(t, Event{Action: "risk accepted", Plan: id, Detail: code})
			}
		}
		return nil
	})
}

func (p *planRecord) needsCheck() bool {
	return oneOf(p.Kind, Replay, GiveBack) && p.Stage.Active() && !p.RoomChecked
}

// checkTargets stops a plan that the check refuses. It polls the queues itself, because a plan may start before the
// first poll for its preview, or days after it.
func (e *planExecutor) checkTargets(ctx context.Context) error {
	if len(e.uncheckedTargets) == 0 {
		return nil
	}
	targets := slices.Clone(e.uncheckedTargets)
	for i, target := range targets {
		seen, err := e.publisher.brokers[target.Broker].pollQueue(ctx, target.Queue)
		if err != nil && !broker.Permanent(err) { // a copy might get through a moment later, unchecked
			e.stopErr = err
			return nil
		}
		targets[i].Seen = seen
	}
	return e.db.write(ctx, "checking the queues of a plan", func(t *tx) error {
		p, err := findPlan(t, e.id)
		if err == nil && p.needsCheck() {
			p.stopIfRefused(t, targets)
			p.save(t)
		}
		return err
	})
}

func (p *planRecord) stopIfRefused(t *tx, targets []Target) {
	var reasons []string
	accepted := p.OverflowKnown
	p.RoomChecked = true
	for i, target := range targets {
		p.RoomChecked = p.RoomChecked && target.Seen.Trouble == "" // or the next lease asks again
		target.Seen.At = t.Now
		left := p.leftToSend(t, i, &target)
		for _, r := range p.risksAt(target, left) {
			// A server cannot ask, so copies that do not fit stop it even if they are paced.
			overflows := r.Code == queues.Overflow && r.N > 0 && r.Level >= queues.Ask
			if overflows && accepted || !overflows && r.Level != queues.Refuse {
				continue
			}
			reasons = append(reasons, r.String())
			p.OverflowKnown = p.OverflowKnown || overflows && (r.Level == queues.Ask || target.Seen.stopsOnce())
		}
	}
	if len(reasons) > 0 {
		p.enterStage(t, Stopped, systemActf("%s", strings.Join(reasons, "; ")), "stopped")
	}
}

// leftToSend counts the unsent messages of the ith target, and corrects its size, if it has a limit.
func (p *planRecord) leftToSend(t *tx, i int, target *Target) (left int64) {
	rules := target.Seen.rules()
	if !rules.DropsOldest() {
		return target.Count
	}
	var stored int64
	t.Each(`SELECT count(*), coalesce(sum(weight), 0) FROM {items} WHERE plan_id = $1 AND seq > $2 AND target = $3 AND mark <> $4`,
		sqlArgs{p.ID, p.Cursor, i, string(Refused)}, sqlArgs{&left, &stored}, func() {})
	if left > 0 && rules.CountsHeaders || target.Bytes == 0 { // plans of earlier releases have none
		target.Bytes = stored / max(left, 1) * target.Count
	}
	if p.Held.ToGo > 0 {
		left += int64(len(p.held().items(t, `state = $2 AND target = $3`, string(Waiting), i)))
	}
	return left
}

// checker returns the check for the messages of one broker.
func (bp *batchPublisher) checker(brokerName string) *moves.Checker {
	if bp.checkers[brokerName] == nil {
		b := bp.brokers[brokerName]
		move := bp.move()
		if bp.OverflowKnown && !move.Paced { // with a rate, the person relies on the service to make room
			move.Accepted = append(move.Accepted, queues.Overflow)
		}
		bp.checkers[brokerName] = moves.New(moves.Config{
			Move: move, Driver: b.unwrapped(), Rules: b.Rules, Secrets: bp.ownSecrets, Stored: bp.sender.fromStore(),
			DryRun: bp.dryWarn != nil, Warn: bp.dryWarn,
		})
	}
	return bp.checkers[brokerName]
}

// checkedAction returns what to do with m, and the message to send. Its error is a [refusal] if only m has to stay.
// An edit changes m. The checker judges checked.
func (bp *batchPublisher) checkedAction(ctx context.Context, brokerName string, m storedMessage, checked *broker.Stored) (a broker.Action, out *broker.Stored, err error) {
	a, why := bp.action(m)
	if why == "" && bp.FromOriginals > 0 && bp.KeptEdits == 0 && bp.keepsEdit(m) {
		why = "it has an earlier edit, and its original has left the store since the preview"
	}
	m = m.unedited()
	if why == "" {
		out, why = bp.changed(m.Stored)
	}
	if why == "" && out != m.Stored {
		bp.changes.Stamp(m.Message, a, bp.Author)
	}
	if why == "" && bp.Kind != Answer {
		bp.checker(brokerName).Measure(checked, out.Message)
		why, err = bp.checker(brokerName).AdmitMessage(ctx, checked, a)
	}
	if why != "" {
		err = refusal(why)
	}
	return a, out, err
}

// unwrapped returns the driver with all its optional interfaces.
func (b *Broker) unwrapped() queues.Counter {
	if d, is := b.Driver.(scanOnlyDriver); is {
		return d.Sifter
	}
	return b.Driver
}
