package sqlite

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
)

// TestPlans proves that no statement that runs all the time looks at published
// rows, however many there are: each walks the index that was made for it.
func TestPlans(t *testing.T) {
	ctx := context.Background()
	s, err := Open(ctx, Config{Path: filepath.Join(t.TempDir(), "plans.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Migrate(ctx); err != nil {
		t.Fatal(err)
	}
	for name, statement := range map[string]string{
		"candidates": candidatesSQL, "refused": refusedSQL, "claim": claimSQL, "record": recordSQL, "left": needsMaintenanceSQL, "orphans": orphansSQL,
		"due": dueSQL, "places": placesSQL, "groups": groupsSQL, "prune": pruneSQL, "inboxes": inboxesSQL, "floor": floorSQL,
	} {
		plan := explain(t, s, statement)
		t.Logf("%s:\n%s", name, plan)
		for line := range strings.Lines(plan) {
			if strings.Contains(line, "SCAN") && strings.Contains(line, "holdfast_outbox") && !strings.Contains(line, "USING") {
				t.Errorf("%s reads the whole table: %s", name, line)
			}
			if strings.Contains(line, "SCAN holdfast_relays") || strings.Contains(line, "SCAN holdfast_inbox") {
				t.Errorf("%s: %s", name, line)
			}
		}
	}
}

func explain(t *testing.T, s *Store, statement string) string {
	t.Helper()
	args := make([]any, strings.Count(statement, "?"))
	for i := range args {
		args[i] = "[]"
	}
	highest := 0
	for n := 1; n < 10; n++ {
		if strings.Contains(statement, "?"+string(rune('0'+n))) {
			highest = n
		}
	}
	if highest > 0 {
		args = args[:highest]
	}
	lines, err := queryAll(context.Background(), s.reader, "explaining", func(row scanner) (string, error) {
		var id, parent, unused int
		var detail string
		err := row.Scan(&id, &parent, &unused, &detail)
		return detail, err
	}, "EXPLAIN QUERY PLAN "+s.sql(statement), args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, statement)
	}
	return strings.Join(lines, "\n")
}

func TestCountOfPublishedRowsIsCapped(t *testing.T) {
	s, err := Open(t.Context(), Config{Path: filepath.Join(t.TempDir(), "many.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, err = s.writer.ExecContext(t.Context(), s.sql(`WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5)
		INSERT INTO {outbox} (id, lane, destination, keys, payload, state, published_at)
		SELECT printf('%08d-0000-0000-0000-000000000000', i), 0, '', '["k"]', x'', 'published', i FROM n`))
	if err != nil {
		t.Fatal(err)
	}
	counted, err := queryOne(t.Context(), s.reader, "counting", scanInt, s.sql(`SELECT "count(*)" FROM (`+groupsSQL+`)`), 3)
	if counted != 3 {
		t.Errorf("counted %d rows where 3 are enough: %v", counted, err)
	}
}

func TestAPollSkipsFromLaneToLane(t *testing.T) {
	s, err := Open(t.Context(), Config{Path: filepath.Join(t.TempDir(), "look.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	plan := explain(t, s, placesSQL)
	for _, jump := range []string{"(destination=? AND lane=? AND refusals>?)", "(destination=? AND lane>?)", "(destination>?)"} {
		if !strings.Contains(plan, jump) {
			t.Errorf("no search by %s:\n%s", jump, plan)
		}
	}
}
