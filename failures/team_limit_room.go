package failures

import (
	"context"
	"math"
	"slices"
)

// finishedStates are in the order of their removal. Discards come last, because they can be undone until then.
var finishedStates = []State{Done, Answered, Returned, Discarded}

// makeRoom removes the oldest finished messages of each team at its limit, until a tenth of the limit is free.
func makeRoom(ctx context.Context, db database) error {
	if err := measureSizes(ctx, db); err != nil {
		return err
	}
	excess := map[string]int64{}
	err := db.read(ctx, "checking the teams' limits", func(t *tx) error {
		policy := loadPolicy(t)
		if !policy.limitsSize() {
			return nil
		}
		u := loadUsage(t)
		for _, team := range policy.Teams {
			if u.atLimit(team) {
				excess[team.Name] = u.bytes[team.Name] - team.MaxBytes/10*9
			}
		}
		return nil
	})
	if err != nil || len(excess) == 0 {
		return err
	}
	for team, bytes := range excess {
		if err := removeFinished(ctx, db, team, bytes); err != nil {
			return err
		}
	}
	return measureSizes(ctx, db)
}

func removeFinished(ctx context.Context, db database, team string, bytes int64) error {
	for _, state := range finishedStates {
		seqs, _, err := oldestMatches(ctx, db, Filter("").And("team", team).And("state", string(state)), math.MaxInt)
		if err != nil {
			return err
		}
		for some := range slices.Chunk(seqs, batchLimits.Messages) {
			var freed int64
			err := db.write(ctx, "making room for a team", func(t *tx) error {
				freed = removeBytes(t, some, state, bytes, systemActf("max_size: team %s is at its limit, and these were %s", team, state))
				return nil
			})
			bytes -= freed
			if err != nil || bytes <= 0 {
				return err
			}
		}
	}
	return nil
}

// removeBytes removes the first of these messages that are still in the state, and in no open plan. If one is gone, another
// server is making room, so it reports all bytes as freed.
func removeBytes(t *tx, seqs []int64, state State, bytes int64, by Act) (freed int64) {
	states := map[int64]messageState{}
	for _, m := range loadStates(t, seqs) {
		states[m.seq] = m
	}
	if len(states) < len(seqs) {
		return bytes
	}
	taken := owningPlans(t, seqs)
	var chosen []messageState
	var seq, weight int64
	t.Each(`SELECT seq, weight FROM {messages} WHERE seq = ANY($1) ORDER BY seq`, sqlArgs{seqs}, sqlArgs{&seq, &weight}, func() {
		if freed < bytes && states[seq].state == state && taken[seq] == nil {
			chosen = append(chosen, states[seq])
			freed += weight
		}
	})
	if len(chosen) > 0 {
		removeAndLog(t, chosen, by)
	}
	return freed
}
