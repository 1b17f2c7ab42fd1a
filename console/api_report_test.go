package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

func (s *teamSite) report(who, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(s.Context(), http.MethodPost, "/"+report.Path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+secretOf(who))
	out := httptest.NewRecorder()
	s.handler.ServeHTTP(out, r)
	return out
}

// addReplica gives the team's queue a replica that never falls silent, and a limit, whose texts have its name.
func (s *teamSite) addReplica(team *siteTeam) {
	in := incident.Source{Broker: team.broker, Queue: team.queue}
	s.must(s.store.SourceQueues().SaveReplicas(s.Context(), []queuestate.Replica{{Source: in, At: time.Now().Add(time.Hour), Consumer: report.Consumer{
		Instance: team.name, Host: "<b>" + team.name, Release: team.name + "-1", Condition: "well", Detached: true,
		Causes: []report.Cause{{Group: s.teams[0].own, Type: team.name + "Error", Count: 1}},
	}}}, true))
	_, err := s.store.SourceQueues().Steer(s.Context(), in, queuestate.Change{Action: queuestate.Limit, Rate: 6, By: team.name, Why: "for " + team.name})
	s.must(err)
}

func TestReports_are_answered_only_for_the_queues_of_their_token(t *testing.T) {
	t.Parallel()
	s := newTeamSite(t)
	s.ask("lynx admin", http.MethodPost, "queue/pause", url.Values{"broker": {"north"}, "queue": {"tasks"}})
	for i, c := range []struct {
		who, fields string
		status      int
		want        string
	}{
		{"lynx reporter", `"queue":"tasks","added_later":1`, http.StatusOK, `"paused":true`},
		{"wombat reporter", `"queue":"tasks"`, http.StatusOK, `"paused":false`},
		{"wombat reporter", `"queue":"tasks","broker":"north"`, http.StatusNotFound, "does not cover"},
		{"wombat reporter", `"queue":"unwatched"`, http.StatusOK, `"paused":false`},
		{"wombat reporter", `"queue":"unwatched","broker":"north"`, http.StatusNotFound, "does not cover"},
		{"root", `"queue":"tasks"`, http.StatusConflict, "?broker=NAME"},
		{"lynx reader", `"queue":"tasks"`, http.StatusForbidden, "role"},
		{"lynx reporter", `"queue":"tasks","done":-1`, http.StatusBadRequest, "negative"},
		{"lynx reporter", `"host":"` + strings.Repeat("x", 9000) + `"`, http.StatusRequestEntityTooLarge, "8192"},
	} {
		out := s.report(c.who, fmt.Sprintf(`{"instance":"i%d","condition":"well",%s}`, i, c.fields))
		if out.Code != c.status || !strings.Contains(out.Body.String(), c.want) {
			t.Errorf("case %d: %d, %s", i, out.Code, out.Body)
		}
	}
	s.eachAnswer("lynx reporter", s.teams[0], func(r route) bool { return r.role != anyone && !r.takesReport }, func(what string, out *httptest.ResponseRecorder) {
		if out.Code != http.StatusForbidden {
			t.Errorf("%s: status %d", what, out.Code)
		}
	})
	page := s.ask("lynx reader", http.MethodGet, "queue", url.Values{"broker": {"north"}, "queue": {"tasks"}}).Body.String()
	if !strings.Contains(page, "&lt;b&gt;lynx") || !strings.Contains(page, "has left its den") || strings.Contains(page, "queue/resume") {
		t.Errorf("a reader gets %s", page)
	}
}

// statementCounter counts as PostgreSQL would.
type statementCounter struct {
	sqldb.DB
	statements atomic.Int64
}

type countedTx struct {
	sqldb.Tx
	statements *atomic.Int64
}

func (db *statementCounter) FailureTables() sqldb.DB { return db }

func (db *statementCounter) Read(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	db.statements.Add(3)
	return db.DB.Read(ctx, doing, func(t sqldb.Tx) error { return fn(countedTx{t, &db.statements}) })
}

func (db *statementCounter) Write(ctx context.Context, doing, lock string, fn func(sqldb.Tx) error) error {
	db.statements.Add(4)
	return db.DB.Write(ctx, doing, lock, func(t sqldb.Tx) error { return fn(countedTx{t, &db.statements}) })
}

func (t countedTx) Exec(statement string, args ...any) {
	t.statements.Add(1)
	t.Tx.Exec(statement, args...)
}

func (t countedTx) Each(statement string, args, into []any, row func()) {
	t.statements.Add(1)
	t.Tx.Each(statement, args, into, row)
}

func (t countedTx) Insert(table string, columns []string, rows [][]any) {
	t.statements.Add(1)
	t.Tx.Insert(table, columns, rows)
}

func TestReports_of_a_thousand_consumers_take_ten_statements_a_second_at_most(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &teamSite{T: t}
		file, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
		s.must(err)
		defer file.Close()
		db := &statementCounter{DB: file.FailureTables()}
		s.store = failures.New(db)
		s.must(s.store.Migrate(t.Context()))
		tokens := []Token{{Name: "pods", Secret: secretOf("pods"), Permission: Permission{Role: Reporter}}}
		s.handler, err = Handler(Config{Store: s.store, Brokers: []Broker{s.newBroker("main", "tasks")}, Access: Access{Tokens: tokens}})
		s.must(err)
		db.statements.Store(0)
		const seconds = 15
		for i := range 200 * seconds {
			body := fmt.Sprintf(`{"queue":"tasks","instance":"i%d","condition":"well"}`, i%1000)
			if first, again := s.report("pods", body), s.report("pods", body); first.Code != http.StatusOK || again.Code != http.StatusTooManyRequests {
				t.Fatalf("%s, and then %s", first.Body, again.Body)
			}
			<-time.After(5 * time.Millisecond)
		}
		<-time.After(reportBatchTime)
		synctest.Wait()
		n := db.statements.Load()
		t.Logf("%.1f statements a second", float64(n)/seconds)
		detail, err := s.store.SourceQueues().Detail(t.Context(), incident.Survey{}, incident.Source{Broker: "main", Queue: "tasks"}, time.Hour)
		if n > 10*seconds || len(detail.Replicas) != 1000 {
			t.Errorf("%d statements for %d replicas: %v", n, len(detail.Replicas), err)
		}
	})
}

func TestReports_a_check_is_answered_and_leaves_no_replica(t *testing.T) {
	t.Parallel()
	s := newTeamSite(t)
	for _, fields := range []string{`"instance":"checking","check":true`, `"instance":"running"`} {
		if out := s.report("lynx reporter", `{"queue":"tasks","condition":"well",`+fields+`}`); out.Code != http.StatusOK {
			t.Fatalf("%s: %d, %s", fields, out.Code, out.Body)
		}
	}
	var replicas string
	testenv.Eventually(t, time.Minute, "the later report is stored", func() bool {
		q, err := s.store.SourceQueues().Detail(t.Context(), incident.Survey{}, incident.Source{Broker: "north", Queue: "tasks"}, 0)
		s.must(err)
		replicas = fmt.Sprint(q.Replicas)
		return strings.Contains(replicas, "running")
	})
	if strings.Contains(replicas, "checking") {
		t.Errorf("the replicas are %s", replicas)
	}
}
