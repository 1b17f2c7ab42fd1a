//go:build slow

package console

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// pastQueue has worked for an hour, until some minutes ago.
type pastQueue struct {
	name       string
	stoppedFor int64
	consumers  int64 // since then
}

// lookAt gives the queue two partitions. If it keeps a consumer, only one of them stops.
func (p pastQueue) lookAt(minute int64) incident.Queue {
	arrivedBy := func(minute int64) int64 { return 40*minute + minute*minute%17 }
	seen := incident.Queue{Source: incident.Source{Broker: "main", Queue: p.name}, Consumers: 2, Every: time.Minute, Totals: &flow.Sample{}}
	end := arrivedBy(minute)
	offsets := []int64{end, arrivedBy(min(minute, 60-p.stoppedFor))}
	if offsets[1] < end && p.consumers == 0 {
		seen.Consumers = 0
		offsets[0] = offsets[1]
	}
	for i, offset := range offsets {
		seen.Ready += end - offset
		seen.Totals.Partitions = append(seen.Totals.Partitions, flow.Partition{
			Name: fmt.Sprint(i), Backlog: end - offset, End: end, Offset: optional.Counted(offset), Finished: optional.Counted(offset),
		})
	}
	seen.Totals.Finished = optional.Counted(offsets[0] + offsets[1])
	return seen
}

// pastLook lets a queue observe one minute of its hour, and returns the point to store.
type pastLook func(q *queuestate.Queue, minute int64, at time.Time) queuestate.Point

func (p pastQueue) observe(q *queuestate.Queue, minute int64, at time.Time) queuestate.Point {
	ended := q.Observe(p.lookAt(minute), 0, at)
	if p.stoppedFor == 0 || ended.IsEmpty() {
		return queuestate.Point{}
	}
	ended.Failed = 0
	ended.Release = map[int64]string{12: "1.4.9", 46: "1.5.0"}[minute]
	return ended
}

func (w *testEnv) storePast(all ...pastQueue) {
	looks := map[string]pastLook{}
	for _, p := range all {
		looks[p.name] = p.observe
	}
	w.storeHours(looks)
}

// storeHours writes what a serve would have stored of these queues by now, since a browser cannot run on fake time.
func (w *testEnv) storeHours(looks map[string]pastLook) {
	raw, err := sql.Open("sqlite", w.file+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	must(w, err)
	defer raw.Close()
	tx, err := raw.Begin()
	must(w, err)
	var tablePrefix string
	must(w, tx.QueryRow(`SELECT replace(name, 'source_states', '') FROM sqlite_master WHERE type = 'table' AND name LIKE '%source_states'`).Scan(&tablePrefix))
	exec := func(statement string, args ...any) {
		_, err := tx.Exec(fmt.Sprintf(statement, tablePrefix), args...)
		must(w, err)
	}
	exec("DELETE FROM %ssource_states")
	exec("DELETE FROM %ssource_minutes")
	began := time.Now().Add(-time.Hour)
	for name, look := range looks {
		var q queuestate.Queue
		for minute := range int64(61) {
			ended := look(&q, minute, began.Add(time.Duration(minute)*time.Minute))
			if !ended.IsEmpty() {
				exec("INSERT INTO %ssource_minutes (at, done, failed, backlog, queue, broker, release) VALUES (?, ?, ?, ?, ?, 'main', ?)",
					ended.At.UnixMicro(), ended.Done, ended.Failed, ended.Backlog, name, ended.Release)
			}
		}
		record, err := json.Marshal(q.Track)
		must(w, err)
		exec("INSERT INTO %ssource_states (queue, broker, record) VALUES (?, 'main', ?)", name, string(record))
	}
	must(w, tx.Commit())
}

// newWatchingEnv has a server that asks about no queue, and so leaves the stored past alone.
func newWatchingEnv(t *testing.T) *testEnv {
	w := &testEnv{TB: t, file: filepath.Join(t.TempDir(), "store.db")}
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: w.file})
	must(t, err)
	t.Cleanup(db.Close)
	w.store = failures.New(db)
	must(t, w.store.Migrate(t.Context()))
	w.broker = membroker.New()
	t.Cleanup(func() { _ = w.broker.Close() })
	server, err := failures.NewServer(w.store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: w.broker}}})
	must(t, err)
	background(t, server.Run)
	h, err := console.Handler(console.Config{Store: w.store, Access: team, Look: func() console.Look { return console.Look{OnlyWatches: true} }})
	must(t, err)
	web := httptest.NewServer(h)
	t.Cleanup(func() {
		web.Config.Close()
		web.Close()
	})
	w.url = web.URL + "/"
	return w
}

func TestAQueueIsGreyUntilItIsDueAndOneClickAcceptsItsWait(t *testing.T) {
	t.Parallel()
	w := newWatchingEnv(t)
	b := w.signIn("anna")
	past := []pastQueue{{name: "orders/billing"}, {name: "reports/nightly", stoppedFor: 1}, {name: "shipments/dispatch"}}
	w.storePast(past...)
	b.open("")
	b.awaitText("No queue needs attention", "NO CONSUMER")
	b.until(`!document.querySelector("main .bad, main .warn")`)
	b.screenshot("3-queues-not-due")

	past[2] = pastQueue{name: "shipments/dispatch", stoppedFor: 14, consumers: 2}
	w.storePast(past...)
	b.awaitText("shipments/dispatch is stuck")
	b.until(`document.querySelector("main tbody tr").innerText.startsWith("shipments/dispatch") && document.querySelectorAll("main tbody tr").length == 3`)
	b.screenshot("3-queues")
	b.checkAccessibility()

	w.storePast(past...)
	b.click("Open the queue")
	b.awaitText("Partition 1 has stood", "more consumers do not help", "Acknowledged a minute", "Release 1.5.0 at", "Offset")
	y, err := strconv.ParseFloat(b.value(`document.querySelector(".plot svg").getBoundingClientRect().bottom - 5`), 64)
	must(t, err)
	b.do(chromedp.MouseClickXY(1200, y))
	b.until(`[...document.querySelectorAll(".plot .value")].filter((e) => getComputedStyle(e).display != "none").length == 1`)
	b.screenshot("stuck-queue")
	b.size(360, 740)
	b.checkAccessibility()
	for _, step := range [][2]string{
		{"Take", "Taken by anna"},
		{"Snooze…", "8 hours"},
		{"1 hour", "Snoozed until"},
		{"Allow it", ""},
		{"Settings", "Max wait, set here 45 min"},
		{"Stop watching", "This ends the queue's alert"},
		{"Stop watching this queue", "Serve does not watch this queue"},
		{"Watch again", ""},
		{"Settings", "Stop watching"},
		{"Set the max wait", "How long a message may wait"},
	} {
		w.storePast(past...)
		b.click(step[0])
		if step[1] == "" { // its button goes away with the old page
			b.until(`!document.body.innerText.includes($?)`, step[0])
		}
		b.awaitText(step[1])
	}
	b.submit("duration", "1d")
	b.until(`!document.querySelector("#details").open`)
	b.click("Settings")
	b.awaitText("Max wait, set here 24 h")
	w.as("anna").want(http.StatusBadRequest, `POST api/v1/queue/max-wait {"broker":"main","queue":"orders/billing"}`, "give a duration")
	w.as("rita").want(http.StatusOK, "GET audit", "incident taken", "incident snoozed", "queue unwatched", "queue watched", "max wait set")
}

func TestTheCommandShowsAndAcceptsAWait(t *testing.T) {
	t.Parallel()
	path, err := testenv.BuildCommand()
	must(t, err)
	w := newWatchingEnv(t)
	for queue, store := range map[string]string{"local": "sqlite:" + w.file, "remote": w.url} {
		for _, step := range [][]string{
			{"queue", "stuck (due) 13m 2m"},
			{"queue show " + queue, "advice: Check that record", "13m, with a limit of 2m (learnt)", "acknowledged,", "1 13m 565 1848"},
			{"queue accept " + queue, "is now 45 min"},
			{"queue show " + queue, "with a limit of 45m"},
		} {
			w.storePast(pastQueue{name: queue, stoppedFor: 14, consumers: 2})
			cmd := exec.CommandContext(t.Context(), path, strings.Fields(step[0])...)
			cmd.Env = []string{"HOME=" + t.TempDir(), "HOLDFAST_STORE=" + store, "HOLDFAST_TOKEN=" + secretOf("anna")}
			out, err := cmd.CombinedOutput()
			for _, want := range step[1:] {
				if err != nil || !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
					t.Errorf("%s lacks %q: %v: %s", step[0], want, err, out)
				}
			}
		}
	}
}

func TestTheTemporaryConsoleListsAQueueWithoutFailures(t *testing.T) {
	t.Parallel()
	s := newDeadLetterSite(t)
	_, err := s.ch.QueueDeclare("mail", true, false, false, false, nil)
	must(t, err)
	_, err = s.ch.Consume("mail", "", false, false, false, false, nil)
	must(t, err)
	s.fill("orders", "classic", 0, 0)
	c, _ := s.start()
	c.awaitBody("GET ", ">mail</a>")
	c.want(http.StatusOK, "GET queue?broker=default&queue=mail", "Longest wait", "!Stop watching")
}

func TestThreeHundredQueuesAreFilteredAndSorted(t *testing.T) {
	t.Parallel()
	w := newWatchingEnv(t)
	b := w.signIn("rita")
	past := []pastQueue{{"shipments/dispatch", 14, 2}, {"carts/mailer", 35, 0}, {"prices/blue", 6, 0}, {"subscriptions.renewals.eu-central/invoicing", 9, 2}, {"reports/nightly", 1, 0}}
	for i := len(past); i < 300; i++ {
		past = append(past, pastQueue{name: fmt.Sprintf("events-%03d/lake", i)})
	}
	w.storePast(past...)
	b.open("")
	b.awaitText("4 of 300 queues need attention", "These are 8 of 300")
	b.screenshot("300-queues")

	const firstRow = `document.querySelector("#queues .row").innerText == $?`
	b.submit("match", "No consumer")
	b.awaitText("3 of 300 match")
	past[2].stoppedFor = 50
	w.storePast(past...)
	b.until(firstRow, "prices/blue")
	b.awaitText("3 of 300 match")

	b.withoutScripts()
	b.size(360, 740)
	b.open("queues")
	b.until(firstRow, "shipments/dispatch")
	b.click("Oldest")
	b.until(firstRow, "prices/blue")
	b.checkFitsScreen()
	b.screenshot("300-queues-by-wait")
	b.submit("match", "events")
	b.awaitText("295 of 300 match")
	b.click("Next page")
	b.until(firstRow+` && location.search.includes("sort=wait")`, "events-105/lake")
	w.as("rita").want(http.StatusBadRequest, "GET queues?sort=colour", "Sort must be")
}
