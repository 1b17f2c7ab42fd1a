//go:build servers

package upgrade

import (
	"archive/zip"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/triage"
)

// These tests take the failure stores of earlier releases to today's version. Releases up to 0.0.9 have written version 1.

var (
	brokerSuffix = regexp.MustCompile(` \(for a (newer )?holdfast serve[a-z ]*\)`)

	// The migration sets or removes these counters and settings.
	convertedNames = regexp.MustCompile(`^(version|revision|storage|identity|explained_at|indexed|indexed_hidings|reread|reread_to|keeps_groups|unmasked_plans|plan \d+)$`)
)

// isConvertedIn reports whether r is a row that the migration of the failure store may change, and migrated has what must
// remain of it.
func (r row) isConvertedIn(t *testing.T, table string, migrated []row) bool {
	_, name, _ := strings.Cut(table, "failure_")
	switch name {
	case "counters", "settings":
		return convertedNames.MatchString(r["name"].(string))
	case "plans":
		was := decode[any](t, brokerSuffix.ReplaceAllString(r["record"].(string), ""))
		return slices.ContainsFunc(migrated, func(is row) bool {
			return is["id"] == r["id"] && is["open"] == r["open"] && hasAllOf(decode[any](t, is["record"].(string)), was)
		})
	case "queues":
		was := decode[map[string]any](t, r["record"].(string))
		delete(was["seen"].(map[string]any), "limits")
		return slices.ContainsFunc(migrated, func(is row) bool { return hasAllOf(decode[any](t, is["record"].(string)), was) })
	}
	return false
}

// hasAllOf reports whether the decoded JSON in is equals that in was, except for further fields.
func hasAllOf(is, was any) bool {
	switch was := was.(type) {
	case map[string]any:
		fields, _ := is.(map[string]any)
		for name, v := range was {
			if !hasAllOf(fields[name], v) {
				return false
			}
		}
		return true
	case []any:
		elements, _ := is.([]any)
		return slices.EqualFunc(elements, was, hasAllOf)
	}
	return reflect.DeepEqual(is, was)
}

// eachRecordedStore calls test with each recording that has a failure store in a file that matches the pattern.
func eachRecordedStore(t *testing.T, pattern string, test func(t *testing.T, from, archive, file string)) {
	t.Parallel()
	archives, err := filepath.Glob("testdata/*/*.zip")
	must(t, err)
	stores := 0
	for _, path := range archives {
		archive, err := zip.OpenReader(path)
		must(t, err)
		files, err := fs.Glob(archive, pattern)
		must(t, err)
		for _, file := range files {
			content, err := fs.ReadFile(archive, file)
			must(t, err)
			log, _ := fs.ReadFile(archive, file+"-wal") // most have none
			if strings.Contains(string(content)+string(log), "failure_counters") {
				stores++
				from, name := filepath.Split(path)
				t.Run(filepath.Base(from)+"/"+name, func(t *testing.T) { test(t, from, name, file) })
			}
		}
		must(t, archive.Close())
	}
	if stores == 0 {
		t.Errorf("no recording has a failure store in %s", pattern)
	}
}

func TestEachRecordedStoreOnSQLiteMigratesWhole(t *testing.T) {
	for name, pattern := range map[string]string{"storing": "*.db", "watching": "holdfast-data/*.db"} {
		t.Run(name, func(t *testing.T) {
			eachRecordedStore(t, pattern, func(t *testing.T, from, archive, file string) {
				unpack(t, from, archive).onSQLiteFile(file).migrateStoreAndCheck(listSQLiteTables)
			})
		})
	}
}

func TestEachRecordedStoreOnPostgresMigratesWhole(t *testing.T) {
	eachRecordedStore(t, "dump.sql", func(t *testing.T, from, archive, file string) {
		s := unpack(t, from, archive).onPostgres()
		s.exec(read(t, s.dir, file))
		s.migrateStoreAndCheck(listPostgresTables)
	})
}

func (s *deployment) migrateStoreAndCheck(listTables string) {
	t, store := s.t, failures.New(s.tables)
	s.compareRows(listTables, func() { must(t, store.Migrate(t.Context())) })
	if version := s.storeVersion(); version != int64(failuredb.Version) {
		t.Errorf("the store has version %v", version)
	}
	left := s.rows("SELECT name FROM " + s.prefix + "settings WHERE name LIKE 'plan %' UNION ALL SELECT record FROM " + s.prefix + "plans WHERE record LIKE '% (for a %'")
	if len(left) > 0 {
		t.Errorf("backups or suffixes are left: %v", left)
	}
	must(t, store.CatchUp(t.Context()))
	if differences, err := store.Recount(t.Context()); err != nil || len(differences) > 0 {
		t.Errorf("the counters differ from the rows: %v, %v", differences, err)
	}
	for _, r := range s.rows("SELECT seq FROM " + s.prefix + "messages") {
		_, err := store.Messages.Get(t.Context(), r["seq"].(int64))
		must(t, err)
	}
}

// onEachDatabase calls test with each recording of this kind, on the embedded broker.
func onEachDatabase(t *testing.T, kind string, test func(*deployment)) {
	t.Parallel()
	t.Run("sqlite", func(t *testing.T) {
		eachWith(t, kind+"-sqlite.zip", func(t *testing.T, from string) {
			test(unpack(t, from, kind+"-sqlite.zip").onJetStream().onSQLite())
		})
	})
	t.Run("postgres", func(t *testing.T) {
		eachWith(t, kind+"-postgres.zip", func(t *testing.T, from string) {
			s := unpack(t, from, kind+"-postgres.zip").onJetStream().onPostgres()
			s.exec(read(t, s.dir, "dump.sql"))
			test(s)
		})
	})
}

// onEachStoreOfVersion1 is onEachDatabase for the stores that serves of several releases could share.
func onEachStoreOfVersion1(t *testing.T, kind string, test func(*deployment)) {
	onEachDatabase(t, kind, func(s *deployment) {
		if s.storeVersion() == 1 {
			test(s)
		}
	})
}

// storeVersion returns the counter that every release reads in each transaction. It refuses another version than its own.
func (s *deployment) storeVersion() int64 {
	return s.rows("SELECT n FROM " + s.prefix + "counters WHERE name = 'version'")[0]["n"].(int64)
}

// savePlanAsOlderServe drops the fields of a plan that such a serve does not know. The plan must have the first.
func (s *deployment) savePlanAsOlderServe(id int, unknown ...string) {
	where := fmt.Sprint(" WHERE id = ", id)
	fields := decode[map[string]any](s.t, s.rows("SELECT record FROM " + s.prefix + "plans" + where)[0]["record"].(string))
	if fields[unknown[0]] == nil {
		s.t.Fatalf("plan %d has no %s: %v", id, unknown[0], fields)
	}
	for _, name := range unknown {
		delete(fields, name)
	}
	_, err := s.db.ExecContext(s.t.Context(), "UPDATE "+s.prefix+"plans SET record = $1"+where, encode(s.t, fields))
	must(s.t, err)
}

func TestPlansWhoseChangesAreOnlyInTheirBackupsAreFinished(t *testing.T) {
	onEachStoreOfVersion1(t, "team", func(s *deployment) {
		s.savePlanAsOlderServe(1, "changes", "Followed", "Origins", "accept_risks")
		s.savePlanAsOlderServe(2, "retry", "Followed", "Origins", "accept_risks")
		s.finishTeamWork()
	})
}

func TestPlanWithoutItsCountsOfHeldMessagesIsFinished(t *testing.T) {
	onEachStoreOfVersion1(t, "held-plan", func(s *deployment) {
		s.savePlanAsOlderServe(1, "held", "HeldBody", "HeldBodyRules")
		s.run(testenv.ExitOK, "store migrate", "was migrated")
		s.finishHeldPlan()
	})
}

// An older serve cannot use a migrated store, so a rollback goes through the broker.
func TestMigratedStoreGivesItsMessagesBack(t *testing.T) {
	onEachDatabase(t, "incident", func(s *deployment) {
		s.run(testenv.ExitOK, "store migrate")
		s.run(testenv.ExitOK, "plan cancel 1 --why rollback")
		s.run(testenv.ExitOK, "store give-back --yes", "returned 3 messages")
		s.run(testenv.ExitOK, "export "+s.queue+" --no-store --file back.jsonl")
		var ids []string
		for line := range strings.Lines(read(s.t, s.dir, "back.jsonl")) {
			ids = append(ids, decode[triage.Entry](s.t, line).MessageID)
		}
		slices.Sort(ids)
		if want := []string{"notified", payment("EUR", 2), payment("SEK", 1)}; !slices.Equal(ids, want) {
			s.t.Errorf("the broker has %q, want %q", ids, want)
		}
	})
}

func TestStoreOfVersion1IsRefusedUntilItIsMigrated(t *testing.T) {
	t.Parallel()
	const advice = "holdfast store migrate"
	s := unpack(t, "testdata/7ca3f9d7", "incident-sqlite.zip").onJetStream().onSQLite()
	for _, line := range []string{
		"groups", "messages", "plan list", "plan start 1", "audit", "store status", "store give-back --yes", "store declare-restore",
		"queue", "parked", "parked " + s.queue, "peek " + s.queue, "replay --yes " + s.queue,
	} {
		s.run(testenv.ExitUsage, line, advice)
	}
	s.run(testenv.ExitOK, "serve --check --ingest "+s.queue, "serve will migrate the store")
	s.run(testenv.ExitOK, "store rescue store.db rescued --after 0", "rescued 3 messages")

	pages, err := console.Handler(console.Config{Store: failures.New(s.tables)})
	must(t, err)
	web := httptest.NewServer(pages)
	defer web.Close()
	for _, path := range []string{"/", "/api/v1/failures"} {
		if status, text := get(t, web.URL+path); status != http.StatusServiceUnavailable || !strings.Contains(text, advice) {
			t.Errorf("%s answers %d: %s", path, status, text)
		}
	}

	s.run(testenv.ExitOK, "store migrate", "was migrated")
	s.run(testenv.ExitOK, "store migrate", "nothing was changed")
	s.run(testenv.ExitOK, "groups", "out of stock")
}

func get(t *testing.T, url string) (status int, text string) {
	response, err := http.Get(url)
	must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(t, err)
	return response.StatusCode, string(body)
}

func TestFileOfAServeThatOnlyWatchesIsMigrated(t *testing.T) {
	t.Parallel()
	open := func(t *testing.T) *deployment {
		return unpack(t, "testdata/7ca3f9d7", "wave.zip").onJetStream().onWatchStore()
	}
	t.Run("by_the_command", func(t *testing.T) {
		s := open(t)
		s.run(testenv.ExitUsage, "queue", "holdfast store migrate")
		s.run(testenv.ExitOK, "store migrate", "was migrated")
	})
	// Serve sets up its copy of the dead letters before it migrates.
	t.Run("by_serve", func(t *testing.T) {
		s := open(t)
		defer s.watch()()
		testenv.Eventually(t, waitTimeout, "the console shows the dead letters", func() bool {
			_, text := get(t, "http://"+s.address+"/api/v1/failures")
			return strings.Contains(text, "declined")
		})
	})
}
