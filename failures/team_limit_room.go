package failures

import (
	"context"
	"math"
	"slices"
)

// finishedStates are the states in which a message may be removed to make room, in that order. Discarded messages come
// last, because a discard can be undone as long as they are there.
var finishedStates = []State{Done, Answered, Returned, Discarded}

// makeRoomForTeams removes the oldest finished messages of each [Team] that is at its size limit, until a tenth of the
// limit is free.
func makeRoomForTeams(ctx context.Context, db database) error {
	if err := measureSizes(ctx, db); err != nil {
		return err
	}
	excess := map[string]int64{} // the bytes to free, by team
	err := db.read(ctx, "checking the teams' limits", func(t *tx) error {
		policy := loadPolicy(t)
		if !policy.limitsSize() {
			return nil
		}
		usage := loadUsage(t)
		for _, team := range policy.Teams {
			if usage.atLimit(team) {
				excess[team.Name] = usage.bytes[team.Name] - team.MaxBytes/10*9 // all above 90% of the limit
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

// removeFinished removes finished messages of a team until it has freed that many bytes, or none is left.
func removeFinished(ctx context.Context, db database, team string, toFree int64) error {
	for _, state := range finishedStates {
		seqs, _, err := oldestMatches(ctx, db, Filter("").And("team", team).And("state", string(state)), math.MaxInt)
		if err != nil {
			return err
		}
		for some := range slices.Chunk(seqs, batchLimits.Messages) {
			var freed int64
			err := db.write(ctx, "making room for a team", func(t *tx) error {
				freed = removeUntilFreed(t, some, state, toFree, systemActf("max_size: team %s is at its limit, and these were %s", team, state))
				return nil
			})
			toFree -= freed
			if err != nil || toFree <= 0 {
				return err
			}
		}
	}
	return nil
}

// removeUntilFreed removes the first of these messages until it has freed that many bytes. It skips those that have
// left the state, or that an open plan has yet to deal with.
//
// If one of the messages is already gone, it assumes that another server is making room. It then removes nothing, and
// reports all bytes as freed, so that the caller stops.
func removeUntilFreed(t *tx, seqs []int64, state State, bytes int64, by Act) (freed int64) {
	states := map[int64]messageState{}
	for _, m := range loadStates(t, seqs) {
		states[m.seq] = m
	}
	if len(states) < len(seqs) {
		return bytes
	}
	taken := owningPlans(t, seqs)
	var chosen []messageState
	var seq, size int64
	t.Each(`SELECT seq, weight FROM {messages} WHERE seq = ANY($1) ORDER BY seq`, sqlArgs{seqs}, sqlArgs{&seq, &size}, func() {
		if freed < bytes && states[seq].state == state && taken[seq] == nil {
			chosen = append(chosen, states[seq])
			freed += size
		}
	})
	if len(chosen) > 0 {
		removeAndLog(t, chosen, by)
	}
	return freed
}
