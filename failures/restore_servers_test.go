package failures_test

import (
	"context"
	"io/fs"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// fleet is a database with standbys, and the servers that use it.
type fleet struct {
	restorableDB
	replication sqldb.Replication
	servers     map[string]*failures.Server
	onlyWatches bool
}

func (f *fleet) FailureTables() sqldb.DB { return f }

func (f *fleet) Replication(context.Context) (sqldb.Replication, error) { return f.replication, nil }

func (f *fleet) Read(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	return f.DB.Read(ctx, doing, func(tx sqldb.Tx) error { return fn(testClockTx{tx}) })
}

func (f *fleet) Write(ctx context.Context, doing, lock string, fn func(sqldb.Tx) error) error {
	return f.DB.Write(ctx, doing, lock, func(tx sqldb.Tx) error { return fn(testClockTx{tx}) })
}

func (f *fleet) Migrate(ctx context.Context, files fs.FS, locks []string, fn func(sqldb.Tx) error) error {
	return f.DB.Migrate(ctx, files, locks, func(tx sqldb.Tx) error { return fn(testClockTx{tx}) })
}

// testClockTx gives the database the time of synctest.
type testClockTx struct{ sqldb.Tx }

func (tx testClockTx) Each(statement string, args, into []any, row func()) {
	tx.Tx.Each(strings.ReplaceAll(statement, "{now}", strconv.FormatInt(time.Now().UnixMicro(), 10)), args, into, row)
}

// play takes a duration, an event, or a server's name for its heartbeat. The first heartbeat starts the server.
func (f *fleet) play(t *testing.T, step string) {
	ctx := t.Context()
	asOlder := func(do func(*failuredb.Tx)) {
		check(failuredb.New(f).Write(ctx, step, failuredb.LockStates, func(tx *failuredb.Tx) error {
			do(tx)
			return nil
		}))
	}
	switch name, stops := strings.CutSuffix(step, "-stops"); name {
	case "a", "b", "c":
		if f.servers[name] == nil {
			server, err := failures.NewServer(failures.New(f), failures.ServerConfig{Lease: 5 * time.Minute})
			check(err)
			server.SetOnlyWatches(f.onlyWatches)
			check(server.CheckForRestore(ctx))
			f.servers[name] = server
		}
		check(f.servers[name].Heartbeat(ctx, !stops))
	case "waited-40s":
		server, err := failures.NewServer(failures.New(f), failures.ServerConfig{})
		check(err)
		check(server.CheckForRestoreAfter(ctx, 40*time.Second))
	case "old": // a server of 0.0.4 or earlier, beside a later one that keeps a record for it
		asOlder(func(tx *failuredb.Tx) {
			at := tx.Now
			if stops {
				at = at.Add(-failuredb.StopBackdating)
			} else {
				tx.SaveServer(failuredb.Server{ID: "older", At: at, Timeline: f.replication.Timeline})
			}
			tx.SetCounter("served_at", at.UnixMicro())
		})
	case "old-identity": // such a server has only a setting for it
		asOlder(func(tx *failuredb.Tx) {
			tx.Exec(`INSERT INTO {settings} VALUES ('identity', $1)`, strconv.Quote(f.identity+"/0000000A"))
		})
	case "migrate":
		asOlder(func(tx *failuredb.Tx) { tx.SetCounter("version", 1) })
		check(failures.New(f).Migrate(ctx))
	case "visible":
		f.replication.Standbys = map[string]int64{"standby": 0}
	case "synchronous":
		f.replication.Synchronous = true
	case "failover":
		f.replication.Timeline++
	case "dump":
		f.identity = "copy"
	case "confirm":
		check(failures.New(f).DeclareRestore(ctx, onCall))
		check(failures.New(f).DismissRestore(ctx, onCall))
	default:
		pause, err := time.ParseDuration(step)
		check(err)
		time.Sleep(pause)
	}
	time.Sleep(10 * time.Millisecond)
}

func TestRestore_warns_unless_the_history_of_each_server_rules_out_a_loss(t *testing.T) {
	for history, warns := range map[string]bool{
		"a 5s c":                                false,
		"a 45s waited-40s":                      true,
		"visible a 45s failover waited-40s":     false,
		"a 20s c":                               true,
		"a b b-stops 1m c":                      true,
		"a b b-stops a-stops 1m c":              false,
		"a b 6s b b-stops 1m c":                 false,
		"a migrate 1m c":                        false,
		"a 1m migrate c":                        true,
		"a failover migrate c":                  true,
		"old 1m migrate c":                      false,
		"old a 1m migrate c":                    true,
		"a old a-stops old-stops 1m migrate c":  false,
		"old failover migrate c":                true,
		"old-identity migrate c":                false,
		"old-identity dump migrate c":           true,
		"a a-stops dump migrate c":              true,
		"a failover c":                          true,
		"visible a failover c":                  false,
		"visible a 12s failover c":              true,
		"a b failover 20s a 2s a b 20s a b c":   false,
		"a b failover 2s a 20s a":               true,
		"a a-stops failover c":                  false,
		"a a-stops dump old-identity migrate c": true,
		"a 1m dump confirm c":                   false,
		"only-watches a 1m c":                   false,
		"only-watches a 1m dump c":              false,
	} {
		t.Run(history, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fleet{restorableDB{openTables(t), "live"}, sqldb.Replication{Timeline: 10}, map[string]*failures.Server{}, false}
				check(failures.New(f).Migrate(t.Context()))
				steps, onlyWatches := strings.CutPrefix(history, "only-watches")
				f.onlyWatches = onlyWatches
				for step := range strings.FieldsSeq(steps) {
					f.play(t, step)
				}
				status, err := failures.New(f).Status(t.Context())
				if err != nil || status.RestoredAt.IsZero() == warns {
					t.Errorf("the warnings are %q, %v", status.LeftOut, err)
				}
			})
		})
	}
}
