//go:build servers

package upgrade

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/topology"
)

// eachRelease calls test with the recording of each release.
func eachRelease(t *testing.T, test func(t *testing.T, from string)) { eachWith(t, "site.zip", test) }

// deployments bounds those that run at once, in all tests. They mostly wait for serve, so t.Parallel would run too few. But
// each has several processes, and twenty of them starve each other until the command's lookups time out.
var deployments = make(chan struct{}, 4*runtime.GOMAXPROCS(0))

// eachWith calls test with each recording that has the file.
func eachWith(t *testing.T, file string, test func(t *testing.T, from string)) {
	t.Parallel()
	all, err := filepath.Glob("testdata/*/" + file)
	if err != nil || len(all) == 0 {
		t.Fatalf("no release is recorded: %v", err)
	}
	var releases sync.WaitGroup
	for _, path := range all {
		from := filepath.Dir(path)
		deployments <- struct{}{}
		releases.Go(func() {
			defer func() { <-deployments }()
			t.Run(filepath.Base(from), func(t *testing.T) { test(t, from) })
		})
	}
	releases.Wait()
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	must(t, json.Unmarshal([]byte(text), &v))
	return v
}

func encode(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	must(t, err)
	return string(text)
}

// unpack returns a copy of a recorded deployment, with the other recorded files in its folder.
func unpack(t *testing.T, from, file string) *deployment {
	archive, err := zip.OpenReader(filepath.Join(from, file))
	must(t, err)
	dir := t.TempDir()
	must(t, errors.Join(os.CopyFS(dir, archive), archive.Close(), os.CopyFS(dir, os.DirFS(from))))
	return newDeployment(t, dir)
}

func restore(t *testing.T, from string) *deployment {
	return unpack(t, from, "site.zip").onJetStream().onSQLite()
}

func restorePostgres(t *testing.T, from string) *deployment {
	s := unpack(t, from, "servers.zip").onPostgres()
	s.exec(read(t, s.dir, "dump.sql"))
	return s
}

func restoreServers(t *testing.T, from string) *deployment {
	s := restorePostgres(t, from).onRabbitMQ()
	s.loadRabbitMQ()
	if hasFailureStore(t, from) { // the recording's virtual host had another name, so serve would take this for another broker
		s.exec("DELETE FROM " + s.prefix + "settings WHERE name = 'broker_id_default'")
	}
	return s
}

func TestWorkOfEachReleaseIsFinished(t *testing.T) {
	eachRelease(t, func(t *testing.T, from string) { finishWork(restore(t, from)) })
}

func TestWorkOnRabbitMQAndPostgresIsFinished(t *testing.T) {
	eachWith(t, "servers.zip", func(t *testing.T, from string) { finishWork(restoreServers(t, from)) })
}

func TestWrittenBaselinesAndManifestsOpenWhole(t *testing.T) {
	eachWith(t, "servers.zip", func(t *testing.T, from string) {
		dir := unpack(t, from, "servers.zip").dir
		filledIn := strings.ReplaceAll(read(t, dir, "written-baseline.json"), `: ""`, `: "anna"`) // the user adds reasons and owners
		baseline, err := doctor.ParseBaseline([]byte(filledIn))
		must(t, err)
		exported := read(t, dir, "written-manifest.json")
		manifest, err := topology.Parse([]byte(exported))
		must(t, err)
		for was, is := range map[string]string{filledIn: encode(t, baseline), exported: encode(t, manifest)} {
			if !reflect.DeepEqual(decode[any](t, was), decode[any](t, is)) {
				t.Errorf("%s has become %s", was, is)
			}
		}
	})
}

// hasFailureStore reports whether the release of a recording had one.
func hasFailureStore(t *testing.T, from string) bool {
	return strings.Contains(read(t, from, "migrations.sha256"), "failures/")
}

// finishWork finishes the work that leaveWork has left. Nothing here may depend on the age of the recording.
func finishWork(s *deployment) {
	t := s.t
	var mu sync.Mutex
	var got []string
	orderingKey, _ := os.ReadFile(filepath.Join(s.dir, "ordering-key.txt")) // older releases had none
	if hasFailureStore(t, s.dir) {
		s.keepStorage()
	}
	ctx, stop := context.WithCancel(t.Context())
	defer s.consume(ctx, 1, func(_ context.Context, m *holdfast.Message) error {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, fmt.Sprintf("%s: attempt %d, lap %d, key %s, tenant %v", m.Body, m.Attempt, m.Lap, m.Origin.Key, m.Headers["tenant"]))
		if len(orderingKey) > 0 && m.OrderingKey != string(orderingKey) {
			t.Errorf("%s has the ordering key %q", m.Body, m.OrderingKey)
		}
		return nil
	})()
	defer stop()

	s.run(testenv.ExitOK, "migrate")
	s.run(testenv.ExitOK, "replay "+s.queue+" --no-store --yes")
	s.run(testenv.ExitOK, "import export.jsonl --to-queue "+s.queue)
	s.run(testenv.ExitOK, "setaside replay --all --yes")
	defer s.relay(current)()
	defer s.serve(current)()
	expected := map[string][2]int{"delayed": {2, 0}, "held": {1, 1}, "parked": {1, 0}, "exported": {1, 0}, "outbox": {1, 0}, "aside": {1, 0}}
	if hasFailureStore(t, s.dir) {
		expected["stored"], expected["planned"] = [2]int{1, 0}, [2]int{1, 0}
		s.awaitStored(failures.Done, 1)
		s.run(testenv.ExitOK, "groups declined", "payments")
		s.run(testenv.ExitOK, "groups show "+broker.Fingerprint(declined.Error()), "payments") // the same error still gets the stored id
		s.run(testenv.ExitOK, "audit --plan 1", "anna", "fixed")
		s.run(testenv.ExitOK, "plan new 4711 id:stored --why upgraded")
		s.run(testenv.ExitOK, "plan start 2 --wait")
		s.run(testenv.ExitOK, "store status --recount")
	}
	s.transact(func(ctx context.Context, tx transaction) error {
		_, err := inbox.Once(ctx, tx, "billing", inbox.Of(s.order("handled")), func(context.Context) error {
			return errors.New("the inbox has forgotten a message")
		})
		return err
	})

	var want []string
	for name, counts := range expected {
		want = append(want, fmt.Sprintf("%s: attempt %d, lap %d, key orders.placed, tenant acme", name, counts[0], counts[1]))
	}
	handled := func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Sorted(slices.Values(got))
	}
	defer func() {
		if slices.Sort(want); !slices.Equal(handled(), want) {
			t.Errorf("handled:\n%s\nwant:\n%s", strings.Join(handled(), "\n"), strings.Join(want, "\n"))
		}
	}()
	testenv.Eventually(t, waitTimeout, "each message is handled", func() bool { return len(handled()) >= len(want) })
}

// todaysWords makes the changes to a recorded script that the changelog asks for. Files of settings need none.
var todaysWords = strings.NewReplacer(
	"--ladder", "--backoff",
	"outbox stuck", "outbox list --class unknown",
	"setaside redrive", "setaside replay",
	" --scan 1m --warn-after 5m", "",
)

// acceptWeakening adds the line to serve's file that its refusal prints, if there is such a file, and serve refuses it.
func (s *deployment) acceptWeakening(file string) {
	out, _ := s.command(s.t.Context(), current, "serve --check --config "+file).CombinedOutput() // only its text matters
	if line := regexp.MustCompile(`accept_weakening: \S+`).Find(out); line != nil {
		s.write(file, fmt.Sprintf("%s\n%s\n", read(s.t, s.dir, file), line))
	}
}

func TestConfigurationOfEachReleaseIsAccepted(t *testing.T) {
	eachRelease(t, func(t *testing.T, from string) {
		s := restore(t, from)
		s.env = append(s.env, "DEPLOY_TOKEN="+strings.Repeat("x", 32), "REPORTER_TOKEN="+strings.Repeat("y", 32))
		s.run(testenv.ExitOK, "migrate")
		s.serve(current)()
		s.acceptWeakening("serve.yaml") // the recorded store was served without this file, and keeps failed messages for ever
		for line := range strings.Lines(read(t, from, "commands.txt")) {
			s.run(testenv.ExitOK, todaysWords.Replace(line))
		}
	})
}

// A new migration of the failure store runs only if the store's version is raised, too. This notices if it is not.
func TestTablesOfEachReleaseBecomeLikeNewOnes(t *testing.T) {
	migrated := func(s *deployment) (tables string) {
		must(s.t, errors.Join(s.tables.Migrate(s.t.Context()), failures.New(s.tables).Migrate(s.t.Context())))
		must(s.t, s.db.QueryRowContext(s.t.Context(), "SELECT group_concat(sql, char(10) ORDER BY name) FROM sqlite_master").Scan(&tables))
		return strings.ReplaceAll(tables, "\t", "") // goose indents the table of versions differently
	}
	eachRelease(t, func(t *testing.T, from string) {
		if got, want := migrated(restore(t, from)), migrated(newDeployment(t, t.TempDir()).onSQLite()); got != want {
			t.Errorf("the tables are\n%s\nand new ones are\n%s", got, want)
		}
	})
}

var outboxRows = regexp.MustCompile(`INSERT INTO holdfast\.outbox .*`)

func TestPostgresOfEachReleaseMigrates(t *testing.T) {
	eachRelease(t, func(t *testing.T, from string) {
		earlier := read(t, from, "postgres.sql")
		for name, migrate := range map[string]func(*deployment){
			"by_the_command": func(s *deployment) { s.run(testenv.ExitOK, "migrate") },
			"by_the_rest_of_the_script": func(s *deployment) {
				script := s.run(testenv.ExitOK, printScript)
				rest, found := strings.CutPrefix(script, earlier)
				if !found { // f5b250d's version table had another name, and needs the block that renames it
					rest, found = strings.CutPrefix(script, strings.ReplaceAll(earlier, "holdfast.migrations", "holdfast.holdfast_migrations"))
				}
				if !found { // that block does nothing on later tables, whose own script lacks it or has another form of it
					rename := regexp.MustCompile(`(?s)\n-- Rename the version table.*?END \$rename\$;\n`)
					rest, found = strings.CutPrefix(rename.ReplaceAllString(script, ""), rename.ReplaceAllString(earlier, ""))
				}
				if !found {
					s.t.Fatal("the script does not begin with the earlier one")
				}
				s.exec(rest)
			},
		} {
			t.Run(name, func(t *testing.T) {
				s := newDeployment(t, t.TempDir()).onPostgres().onJetStream()
				s.exec(earlier)
				add := `SELECT holdfast.add('ORDERS', 'orders.placed', '{}')`
				if filepath.Base(from) == "f5b250d" { // it had no such function, so take the row that its Add wrote
					add = strings.Join(outboxRows.FindAllString(read(t, unpack(t, from, "servers.zip").dir, "dump.sql"), -1), "")
					add = strings.ReplaceAll(add, "'amq.topic'", "'ORDERS'")
				}
				s.exec(add)
				migrate(s)
				defer s.relay(current)()
				s.awaitPublished(1)
			})
		}
	})
}

func TestReleasedMigrationsNeverChange(t *testing.T) {
	eachRelease(t, func(t *testing.T, from string) {
		now := migrations(t)
		for line := range strings.Lines(read(t, from, "migrations.sha256")) {
			if !strings.Contains(now, line) {
				t.Errorf("%s has changed: no existing database would get that change, so put it into a new migration", strings.Fields(line)[1])
			}
		}
	})
}

// RabbitMQ refuses a declaration that differs from the existing one, so one of two versions could not start.
func TestReleasedDeclarationsNeverChange(t *testing.T) {
	eachWith(t, "rabbitmq.json", func(t *testing.T, from string) {
		now := decode[[]any](t, encode(t, declarations()))
		for _, was := range decode[[]any](t, read(t, from, "rabbitmq.json")) {
			if !slices.ContainsFunc(now, func(is any) bool { return reflect.DeepEqual(is, was) }) {
				t.Errorf("no longer declared like this: %v", was)
			}
		}
	})
}

// A field must be read and written as before, because versions run side by side.
func TestReleasedFieldsNeverChange(t *testing.T) {
	eachRelease(t, func(t *testing.T, from string) {
		fields := decode[map[string]string](t, read(t, from, "capture.json"))
		c, err := captureIn(fields)
		must(t, err)
		if again := fieldsOf(c); !maps.Equal(again, fields) {
			t.Errorf("the capture %v has become %v", fields, again)
		}
		if !hasFailureStore(t, from) {
			return
		}
		text := read(t, from, "receipt.json")
		news, ok := broker.ReadReceipt([]byte(text))
		if again := encode(t, news); !ok || news.Fate != broker.FatePark.String() || !reflect.DeepEqual(decode[any](t, again), decode[any](t, text)) {
			t.Errorf("the receipt %s has become %s", text, again)
		}
	})
}
