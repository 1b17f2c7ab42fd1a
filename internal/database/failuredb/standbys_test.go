package failuredb

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// fakePrimary writes a byte of log each millisecond.
type fakePrimary struct {
	sqldb.DB
	lag               time.Duration
	gone, synchronous bool
	likeArchiver      bool
}

func (p *fakePrimary) Replication(context.Context) (sqldb.Replication, error) {
	r := sqldb.Replication{Primary: "a", Position: time.Now().UnixMilli(), Synchronous: p.synchronous}
	if !p.gone {
		r.Standbys = map[string]int64{"b": r.Position - p.lag.Milliseconds()}
	}
	if p.likeArchiver {
		r.LikeArchivers = []string{"b"}
	}
	return r, nil
}

func TestAwait_is_bounded_and_takes_a_standby_back(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := &fakePrimary{}
		s := newStandbys(primary)
		for _, step := range []struct {
			name    string
			primary fakePrimary
			waits   time.Duration
			covered bool
		}{
			{"it lags", fakePrimary{lag: time.Second}, time.Second, true},
			{"it lags too much", fakePrimary{lag: time.Hour}, MaxStandbyWait, false},
			{"it still does", fakePrimary{lag: time.Hour}, 0, false},
			{"it has caught up", fakePrimary{lag: time.Second}, time.Second, true},
			{"it has lost its connection", fakePrimary{gone: true}, MaxStandbyWait - time.Second, false},
			{"it stays away", fakePrimary{gone: true}, 0, false},
			{"the database waits itself", fakePrimary{lag: time.Second, synchronous: true}, 0, false},
		} {
			time.Sleep(time.Second)
			*primary = step.primary
			began := time.Now()
			err := s.Await(t.Context())
			if waited := time.Since(began).Truncate(time.Second); err != nil || waited != step.waits || s.Covered() != step.covered {
				t.Errorf("%s: waited %v, covered %v, %v", step.name, waited, s.Covered(), err)
			}
		}
	})
}

func TestAwait_stalls_once_for_an_archiver_and_ignores_no_standby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := &fakePrimary{}
		s := newStandbys(primary)
		for _, step := range []struct {
			name    string
			primary fakePrimary
			waits   time.Duration
			covered bool
		}{
			{"it may be a standby", fakePrimary{lag: time.Hour, likeArchiver: true}, MaxStandbyWait, false},
			{"it confirms a segment", fakePrimary{likeArchiver: true}, 0, false},
			{"the next segment fills", fakePrimary{lag: time.Hour, likeArchiver: true}, 0, false},
			{"it confirms a part of one", fakePrimary{lag: time.Second}, time.Second, true},
			{"that standby hangs at the end of a segment", fakePrimary{lag: time.Hour, likeArchiver: true}, MaxStandbyWait, false},
			{"it catches up at the end of another", fakePrimary{lag: time.Second, likeArchiver: true}, time.Second, true},
		} {
			time.Sleep(time.Second)
			*primary = step.primary
			began := time.Now()
			err := s.Await(t.Context())
			if waited := time.Since(began).Truncate(time.Second); err != nil || waited != step.waits || s.Covered() != step.covered {
				t.Errorf("%s: waited %v, covered %v, %v", step.name, waited, s.Covered(), err)
			}
		}
	})
}
