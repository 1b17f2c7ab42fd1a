//go:build slow

package upgrade

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

var release = flag.String("record", "", "keep the recording of this tree as testdata/`vX.Y`")

// TestThisVersion keeps the recorder working between releases.
func TestThisVersion(t *testing.T) {
	t.Parallel()
	to := t.TempDir()
	if *release != "" {
		to = filepath.Join("testdata", *release)
		if err := os.Mkdir(to, 0o750); err != nil {
			t.Fatalf("a recording is never replaced, so choose another name: %v", err)
		}
	}
	t.Run("site", func(t *testing.T) {
		record(t, to)
		finishWork(restore(t, to).restartPlan())
	})
	if *release == "" { // the others need pg_dump, and must read a delay queue before the delay ends
		return
	}
	for name, work := range recordings {
		t.Run(name, func(t *testing.T) { recordDeployment(t, filepath.Join(to, name+".zip"), work) })
	}
	t.Run("restored", func(t *testing.T) { finishWork(restoreServers(t, to).restartPlan()) })
}

// recordings are subtests, so that -run can repeat one that has failed.
var recordings = map[string]func(*deployment){
	"servers":              (*deployment).leaveWorkOnServers,
	"kafka":                func(s *deployment) { s.onSQLite().onKafka().leaveWork() },
	"kafka-list":           func(s *deployment) { s.onKafka().onList().leaveWorkOfList() },
	"kafka-in-place":       func(s *deployment) { s.onOrderedKafka().leaveRecordsInPlace() },
	"kafka-pages":          func(s *deployment) { s.onOrderedKafka().leavePages().save() },
	"strict-jetstream":     (*deployment).leaveStrictCountsOnJetStream,
	"strict-rabbitmq":      (*deployment).leaveStrictCountsOnRabbitMQ,
	"half-done":            (*deployment).leaveHalfDone,
	"crashes-jetstream":    (*deployment).leaveCrashesOnJetStream,
	"crashes-rabbitmq":     (*deployment).leaveCrashesOnRabbitMQ,
	"turn-jetstream":       func(s *deployment) { s.onJetStream().leaveTurn() },
	"turn-rabbitmq":        func(s *deployment) { s.onRabbitMQ().leaveTurn().saveRabbitMQ() },
	"turn-kafka":           (*deployment).leaveTurnOnKafka,
	"keyed-rabbitmq":       (*deployment).leaveKeyedCopies,
	"by-hand-jetstream":    (*deployment).parkByHandOnJetStream,
	"by-hand-rabbitmq":     (*deployment).parkByHandOnRabbitMQ,
	"by-hand-kafka":        (*deployment).parkByHandOnKafka,
	"mysql":                (*deployment).leaveWorkOnMySQL,
	"watch":                (*deployment).leaveWatching,
	"wave":                 (*deployment).leaveDeadLetterWave,
	"renewed-rabbitmq":     (*deployment).leaveRenewedHold,
	"dead-letter-rabbitmq": (*deployment).leaveHeldDeadLetter,
	"binary-property":      (*deployment).leaveBinaryProperty,
	"inferred":             (*deployment).leaveInferredFailure,
	"hold-alarm":           (*deployment).leaveHoldAlarm,
	"queue-names-sqlite":   func(s *deployment) { s.onSQLite().leaveQueueNames() },
	"queue-names-postgres": func(s *deployment) { s.onPostgres().leaveQueueNames().savePostgres() },
	"held-plan-sqlite":     func(s *deployment) { s.onJetStream().onSQLite().leaveHeldPlan() },
	"held-plan-postgres":   func(s *deployment) { s.onJetStream().onPostgres().leaveHeldPlan().savePostgres() },
	"steering-sqlite":      func(s *deployment) { s.onJetStream().onSQLite().leaveSteering() },
	"steering-postgres":    func(s *deployment) { s.onJetStream().onPostgres().leaveSteering().savePostgres() },
	"incident-sqlite":      func(s *deployment) { s.onJetStream().onSQLite().leaveIncident() },
	"incident-postgres": func(s *deployment) {
		s.onJetStream().onPostgres().leaveIncident()
		s.savePostgres()
	},
	"team-sqlite": func(s *deployment) { s.onJetStream().onSQLite().leaveTeamWork() },
	"team-postgres": func(s *deployment) {
		s.onJetStream().onPostgres().leaveTeamWork()
		s.savePostgres()
	},
}

// restartPlan is needed because serve takes an unpacked recording for a restored store, and stops its plans.
func (s *deployment) restartPlan() *deployment {
	s.write("no-queues.yaml", "{}")
	stop := s.start(current, "serve --config no-queues.yaml", "--listen", "/health/ready")
	stop()
	s.run(testenv.ExitOK, "audit", "store restored")
	s.run(testenv.ExitOK, "plan start 1")
	return s
}

// record writes everything that outlives a process into a folder.
func record(t *testing.T, to string) {
	must(t, os.CopyFS(to, os.DirFS("testdata/config")))
	write := func(name, text string) { must(t, os.WriteFile(filepath.Join(to, name), []byte(text), 0o600)) }
	recordDeployment(t, filepath.Join(to, "site.zip"), func(s *deployment) { s.onJetStream().onSQLite().leaveWork() })
	write("postgres.sql", newDeployment(t, to).run(testenv.ExitOK, printScript))
	write("migrations.sha256", migrations(t))
	for name, v := range map[string]any{"rabbitmq.json": declarations(), "capture.json": fieldsOf(&capture), "receipt.json": receipt} {
		text, err := json.MarshalIndent(v, "", "  ")
		must(t, err)
		write(name, string(text)+"\n")
	}
}

// recordDeployment packs the folder of a deployment after its servers have stopped.
func recordDeployment(t *testing.T, file string, work func(*deployment)) {
	dir := t.TempDir()
	if !t.Run(filepath.Base(file), func(t *testing.T) { work(newDeployment(t, dir)) }) {
		t.FailNow()
	}
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	must(t, errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close()))
	must(t, os.WriteFile(file, packed.Bytes(), 0o600))
}

// sessionLines are the lines of a dump that need psql or one version of PostgreSQL, or that would change the connection.
var sessionLines = regexp.MustCompile(`(?m)^(\\|--|SET \w+ = |SELECT pg_catalog.set_config).*\n+`)

func (s *deployment) leaveWorkOnServers() {
	s.onRabbitMQ().onPostgres().leaveWork()
	s.saveRabbitMQ()
	s.run(testenv.ExitOK, "doctor --write-baseline written-baseline.json --fail-on never")
	s.savePostgres()
	s.write("written-manifest.json", s.run(testenv.ExitOK, "topology export --service billing --owner payments"))
}

func (s *deployment) savePostgres() {
	dump := s.runAs("pg_dump", testenv.ExitOK, "--column-inserts --no-owner --no-privileges "+s.dbURL)
	s.write("dump.sql", "SET LOCAL check_function_bodies = false;\n"+sessionLines.ReplaceAllString(dump, ""))
}

// leaveWork leaves a message in each place. Its name says where.
func (s *deployment) leaveWork() {
	s.orderingKey = "customer-1"
	s.write("ordering-key.txt", s.orderingKey)
	s.run(testenv.ExitOK, "migrate")
	s.fail(map[string]error{"stored": declined, "planned": declined})
	stop := s.serve(current)
	s.awaitStored(failures.Waiting, 2)
	s.run(testenv.ExitOK, "plan new id:planned --why fixed")
	stop()
	s.run(testenv.ExitOK, "plan start 1")
	s.run(testenv.ExitOK, "groups set "+broker.Fingerprint(declined.Error())+" --owner payments")

	s.fail(map[string]error{"exported": declined})
	s.run(testenv.ExitOK, "export "+s.queue+" --no-store --remove --yes --file export.jsonl")
	s.leaveRows()
	s.fail(map[string]error{"parked": declined, "delayed": errors.New("not yet"), "held": holdfast.Hold(errors.New("the bank is down"))})
}
