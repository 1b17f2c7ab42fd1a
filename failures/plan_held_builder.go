package failures

import "github.com/holdfast-mq/holdfast/internal/rules/outcome"

// This section adds held messages to a new plan. A server has listed them in a [holdAnswer] for each queue. The plan
// stores only a digest of each.

// addHeld adds the held messages that the servers have found to the plan, after the stored ones. Those that get no
// trial come last.
func (pb *planBuilder) addHeld(t *tx) {
	taken := heldInOpenPlans(t, pb.holds)
	var rows []sqlArgs
	for _, answer := range withUnreportedLast(pb.holds) {
		pb.Held.LeftOut = append(pb.Held.LeftOut, answer.LeftOut...)
		if len(answer.Messages)+len(answer.Refused)+len(answer.LeftOut) > 0 {
			pb.addSource(answer.Source)
		}
		for why, n := range answer.Refused {
			addCount(&pb.Refused, why, n)
		}
		for _, m := range answer.Messages {
			otherPlan := taken[heldDigest(m.Digest)]
			switch {
			case int(pb.Total) == pb.limit:
				pb.Beyond++
			case otherPlan != 0:
				pb.Taken[otherPlan]++
			default:
				target := pb.countHeld(t, &answer, m)
				number := pb.Held.Total // countHeld has just raised it
				rows = append(rows, sqlArgs{pb.ID, number, target, string(Waiting), false, microsOf(t.Now), m.Digest})
			}
		}
	}
	if pb.dry == nil {
		insertRows(t, "held_items", "plan_id number target state on_trial changed_at digest", rows)
	}
}

// withUnreportedLast moves the queues from which no consumer's report can arrive to the end, because their messages get
// no trial. Otherwise the order stays.
func withUnreportedLast(answers []holdAnswer) []holdAnswer {
	var reported, unreported []holdAnswer
	for _, a := range answers {
		if a.Unreported {
			unreported = append(unreported, a)
		} else {
			reported = append(reported, a)
		}
	}
	return append(reported, unreported...)
}

// countHeld adds a held message to the preview, and returns the index of its target.
func (pb *planBuilder) countHeld(t *tx, answer *holdAnswer, m heldMessage) (target int) {
	if pb.Total == 0 { // it is the plan's first message
		pb.HeldBody = answer.Body
		pb.HeldBodyRules = t.Counters[counterHideChanges] // the version of the rules that have masked the body
	}
	pb.Total++
	pb.Held.Total++
	pb.Held.ToGo++
	pb.hash.Write(m.Digest)
	countText(&pb.Groups, m.Group)
	if _, listed := pb.Groups[m.Group]; listed && pb.Held.Titles[m.Group] == "" { // it may have been counted under "others"
		pb.addHeldGroup(t, m.Group, answer.Titles[m.Group])
	}
	target = pb.targetIndex(answer.Source.Broker, answer.Source.Queue)
	pb.Targets[target].Count++
	pb.Targets[target].Bytes += int64(m.Size)
	pb.Targets[target].Ours = true
	pb.Targets[target].FailedIn = answer.Release
	if answer.Unreported {
		pb.Held.WithoutTrial++
	} else {
		// The trial waits as long as for any message whose consumer reports its outcome.
		pb.trialTimeout = max(pb.trialTimeout, outcome.Failure{Reports: true}.TimeToRepeat())
	}
	return target
}

// addHeldGroup records the title of a group of held messages. If the store knows the group, its audit log will show the
// plan.
func (pb *planBuilder) addHeldGroup(t *tx, group, title string) {
	if pb.Held.Titles == nil {
		pb.Held.Titles = map[string]string{}
	}
	pb.Held.Titles[group] = title
	if pb.dry == nil {
		t.InsertMissing(`INSERT INTO {plan_groups} (group_id, plan_id) SELECT id, CAST($1 AS integer) FROM {groups} WHERE id = $2`, pb.ID, group)
	}
}

// heldInOpenPlans returns, by digest, the id of the plan that has yet to send each held message.
func heldInOpenPlans(t *tx, answers []holdAnswer) map[heldDigest]int64 {
	taken := map[heldDigest]int64{}
	if len(answers) == 0 {
		return taken
	}
	for _, p := range openPlans(t) {
		if p.Held.ToGo > 0 && !p.Stage.Final() {
			for _, it := range p.held().items(t, `state = $2`, string(Waiting)) {
				taken[it.digest] = p.ID
			}
		}
	}
	return taken
}
