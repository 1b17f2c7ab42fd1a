// Package wrappertest takes every wrapper, encoding and body format through each way of sending a message again.
// What arrives must have the bytes that the producer would have written, had it made the edit itself.
package wrappertest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
	"github.com/holdfast-mq/holdfast/triage"
)

// Driver is the driver under test.
type Driver interface {
	triage.Importer
	broker.Drainer
	UseFormats(*formats.Formats)
}

// Env is a broker. Send and Receive use its own client.
type Env struct {
	Seed     uint64
	Driver   Driver
	Wrappers []Wrapper
	NewQueue func(*testing.T) string
	Send     func(t *testing.T, queue string, m Raw)
	Receive  func(t *testing.T, queue string) Raw

	// Singles is how many letters of each wrapper are edited one by one. The seed chooses them.
	Singles int
}

// way sends the letters from the dead-letter queue to the service's.
type way struct {
	name          string
	edits, single bool
	send          func(*run)
}

var ways = []way{
	{name: "replay", send: (*run).replay},
	{name: "replay_with_changes", edits: true, send: (*run).replayChanged},
	{name: "edit", edits: true, single: true, send: (*run).editEach},
	{name: "export_and_import", send: func(r *run) { r.importAndReplay(r.export()) }},
	{name: "import_to_the_source", send: (*run).importToSource},
	{name: "plan", send: func(r *run) { r.carryOut(r.ingest(), failures.Request{}) }},
	{name: "plan_with_changes", edits: true, send: (*run).planChanges},
	{name: "plan_with_an_edit", edits: true, single: true, send: (*run).planEdits},
	{name: "export_from_the_store", send: (*run).exportStored},
}

// Run runs each way with each wrapper.
func Run(t *testing.T, env Env) {
	t.Log("seed", env.Seed)
	schemas := loadSchemas(t)
	env.Driver.UseFormats(schemas)
	for i, wrapper := range env.Wrappers {
		for j, way := range ways {
			t.Run(wrapper.Name+"/"+way.name, func(t *testing.T) {
				t.Parallel()
				random := rand.New(rand.NewPCG(env.Seed, uint64(i*len(ways)+j)))
				r := &run{T: t, Env: env, schemas: schemas, dead: env.NewQueue(t), source: env.NewQueue(t), name: fmt.Sprint("new ", random.Int64())}
				r.sendLetters(random, wrapper, way)
				way.send(r)
				r.checkArrivals()
			})
		}
	}
}

type run struct {
	*testing.T
	Env
	schemas      *formats.Formats
	dead, source string
	name         string // that an edit sets
	letters      []letter
}

type letter struct {
	name, path string
	sent, want Raw
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *run) sendLetters(random *rand.Rand, wrapper Wrapper, way way) {
	for _, f := range bodyFormats {
		for _, e := range encodings {
			l := letter{name: f.name + " in " + e.name, path: "body." + wrapper.Path + e.path + "name"}
			write := func(item record, tenant string) Raw {
				return e.encode(Raw{}.With(string(written(f.write(item))), contentType, f.contentType, "path", l.path, "tenant", tenant, "letter", l.name))
			}
			item := record{Name: strings.Repeat(`Malmö "東" \`, 1+random.IntN(30)), Number: random.Int32()}
			original := write(item, "north")
			if e.formats != "" && !strings.Contains(e.formats, f.name) || wrapper.OnlyJSON && !json.Valid([]byte(original.Body)) {
				continue
			}
			l.sent, l.want = wrapper.Wrap(original)
			if way.edits && wrapper.Path != "" && e.name == "CloudEvents" { // within a report it is not opened, so the edit is refused
				continue
			}
			if way.edits {
				_, l.want = wrapper.Wrap(write(record{Name: r.name, Number: item.Number}, "south"))
			}
			r.letters = append(r.letters, l)
		}
	}
	random.Shuffle(len(r.letters), reflect.Swapper(r.letters))
	if way.single {
		r.letters = r.letters[:min(len(r.letters), r.Singles)]
	}
	for _, l := range r.letters {
		r.Send(r.T, r.dead, l.sent)
	}
}

func (r *run) checkArrivals() {
	missing := slices.Clone(r.letters)
	for range r.letters {
		got := r.Receive(r.T, r.source)
		maps.DeleteFunc(got.Headers, func(name, _ string) bool { return strings.HasPrefix(name, broker.HeaderPrefix) })
		i := slices.IndexFunc(missing, func(l letter) bool { return l.want.Body == got.Body && maps.Equal(l.want.Headers, got.Headers) })
		if i < 0 {
			r.Errorf("nobody has written %q", got)
			continue
		}
		missing = slices.Delete(missing, i, i+1)
	}
	for _, l := range missing {
		r.Errorf("%s has not arrived as %q", l.name, l.want)
	}
}

func (r *run) changes(path any) []string {
	return []string{fmt.Sprint("set ", path, "=", r.name), "set header.tenant=south"}
}

func (r *run) edited(m *broker.Stored) *broker.Message {
	out, err := written(patch.Parse(r.changes(m.Message.Headers["path"]))).Apply(m, redact.Rules{})
	if err != nil {
		r.Errorf("%s: %v", m.Message.Headers["letter"], err)
		return m.Message
	}
	return out.Message
}

func (r *run) options() triage.ReplayOptions {
	return triage.ReplayOptions{Queue: r.source, Force: true, Bounds: triage.Bounds{Limit: len(r.letters)}}
}

func (r *run) wantAll(moved int, err error) {
	r.Helper()
	if moved != len(r.letters) || err != nil {
		r.Fatalf("%d of %d have moved: %v", moved, len(r.letters), err)
	}
}

func (r *run) replay() {
	_, done, err := triage.Replay(r.Context(), r.Driver, triage.Place{Queue: r.dead}, r.options())
	r.wantAll(done.Moved, err)
}

func (r *run) replayChanged() {
	o := r.options()
	o.Veto = func(m *broker.Stored, _ broker.Action) (*triage.RefusalError, error) {
		m.Message = r.edited(m)
		return nil, nil
	}
	_, done, err := triage.Replay(r.Context(), sift.EditingSifter{Sifter: r.Driver}, triage.Place{Queue: r.dead}, o)
	r.wantAll(done.Moved, err)
}

func (r *run) editEach() {
	for range r.letters {
		_, err := triage.EditAndReplay(r.Context(), r.Driver, triage.Place{Queue: r.dead}, "#1", r.options(), func(m *broker.Stored) (triage.Edit, error) {
			out := r.edited(m)
			return triage.Edit{Body: out.Body, Headers: out.Headers, What: "body", By: by.By}, nil
		})
		must(r.T, err)
	}
}

func (r *run) export() io.Reader {
	var file bytes.Buffer
	done, err := triage.Export(r.Context(), r.Driver, triage.Place{Queue: r.dead}, r.options().Bounds, &file, false)
	r.wantAll(done.Moved, err)
	return &file
}

func (r *run) importTo(queue string, file io.Reader) {
	done, err := triage.Import(r.Context(), r.Driver, file, triage.ImportOptions{Queue: queue, Formats: r.schemas, Bad: func(_ int, err error) { r.Error(err) }})
	r.wantAll(done.Moved, err)
}

func (r *run) importAndReplay(file io.Reader) {
	r.dead = r.NewQueue(r.T)
	r.importTo(r.dead, file)
	r.replay()
}

// importToSource writes the source into the lines, because no broker has moved these letters.
func (r *run) importToSource() {
	var file bytes.Buffer
	for lines := json.NewDecoder(r.export()); lines.More(); {
		var line map[string]json.RawMessage
		must(r.T, lines.Decode(&line))
		line["origin_queue"] = json.RawMessage(JSON(r.source))
		must(r.T, json.NewEncoder(&file).Encode(line))
	}
	r.importTo(r.source, &file)
}

var by = failures.Act{By: "operator", Why: "a test"}

func (r *run) ingest() *failures.Store {
	db, err := sqlite.Open(r.Context(), sqlite.Config{Path: filepath.Join(r.TempDir(), "store.db")})
	must(r.T, err)
	r.Cleanup(db.Close)
	store := failures.New(db).WithFormats(r.schemas)
	must(r.T, store.Migrate(r.Context()))
	server, err := failures.NewServer(store, failures.ServerConfig{
		Brokers: []failures.Broker{{Name: "main", Driver: r.Driver, Queues: []string{r.dead}, Rules: testenv.NoPolicies}}, Logger: slog.New(slog.DiscardHandler),
	})
	must(r.T, err)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(r.Context()) }) // it ends with the test
	r.Cleanup(running.Wait)
	testenv.Eventually(r.T, time.Minute, "the store has the letters", func() bool {
		count, err := store.Messages.Count(r.Context(), "")
		return err == nil && int(count.N) == len(r.letters)
	})
	return store
}

func (r *run) carryOut(store *failures.Store, request failures.Request) {
	request.Kind = failures.Replay
	request.Queue = r.source
	request.NoTrial = true
	plan, err := store.Plans.New(r.Context(), request, by)
	if err != nil || len(plan.Refused) > 0 {
		r.Fatalf("refused: %v, %v", plan.Refused, err)
	}
	must(r.T, store.Plans.Start(r.Context(), plan.ID, by))
}

func (r *run) planChanges() {
	store := r.ingest()
	planned := map[string]bool{}
	for _, l := range r.letters {
		if !planned[l.path] {
			planned[l.path] = true
			r.carryOut(store, failures.Request{Filter: failures.Filter("header.path=" + l.path), Changes: r.changes(l.path)})
		}
	}
}

func (r *run) planEdits() {
	store := r.ingest()
	must(r.T, store.Messages.Each(r.Context(), "", func(number int64, m *broker.Stored) error {
		out := r.edited(m)
		r.carryOut(store, failures.Request{Filter: failures.Filter(fmt.Sprint("number:", number)), Edit: &failures.Edit{Body: out.Body, Headers: out.Headers, What: "body"}})
		return nil
	}))
}

func (r *run) exportStored() {
	var file bytes.Buffer
	must(r.T, r.ingest().Messages.Export(r.Context(), "", by, func(m *broker.Stored) error {
		return json.NewEncoder(&file).Encode(triage.NewEntry(m, triage.Detail{Headers: true, Body: true}))
	}))
	r.importAndReplay(&file)
}
