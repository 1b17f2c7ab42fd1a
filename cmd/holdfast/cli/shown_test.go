package cli

import (
	"database/sql"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store/sqlite"
	"github.com/holdfast-mq/holdfast/triage"
)

// Each planted value begins with Zq, and its name says where it is.
const (
	plantedError = "declined ORD-7712 for Zq7header and Zq7policy: https://svc:Zq7errorurl@bank/pay, password=Zqnamed, Bearer Zq7quoted, db://app:Zqlooseurl/x@db"
	plantedBody  = `{"order":"ORD-7712","email":"Zq7policy","hook":"https://svc:Zq7bodyurl@shop/done","esc":"https:\/\/u:Zq7bodyurl@h"}`
)

var (
	plantedValue = regexp.MustCompile(`(?i)\bzq\w*(header|policy|url|named|quoted)\b`)
	bodyFields   = regexp.MustCompile(`"body(_text)?":"(\\.|[^"\\])*"`)
	base64Text   = regexp.MustCompile(`"[\w+/]{20,}=*"`)
)

func plantedHeaders() map[string]any {
	return map[string]any{"Authorization": "Bearer Zq7header", "callback": "https://svc:Zq7headerurl@shop/done"}
}

// Where the messages of a row wait.
const (
	onBroker = 1 << iota
	inStore
	inTables // of the outbox and the inbox
	anywhere = onBroker | inStore
)

// What an output keeps of the planted values.
const (
	keepsNothing = iota
	keepsBody    // its JSON has the body of the message
	keepsJSON    // its JSON is the whole message
	keepsBytes   // it writes the body, and only a rule changes that
	keepsAll
)

// shownRows has the command lines that meet the planted messages. They run in this order, in every output format. GROUP and
// OTHER stand for the ids of two groups. shows proves that the text has reached the message.
var shownRows = []struct {
	line, shows string
	where       int
	keeps       int
}{
	{"parked", "", anywhere, keepsNothing},
	{"parked orders", "declined", anywhere, keepsNothing},
	{"parked orders --messages", "declined", anywhere, keepsNothing},
	{"parked --from orders.dlq", "declined", onBroker, keepsNothing},
	{"parked --from orders.hold", "declined", onBroker, keepsNothing},
	{"peek orders", "ORD-7712", anywhere, keepsBody},
	{"peek --from orders.dlq", "declined", onBroker, keepsBody},
	{"peek orders --columns body.hook,body.email,header.callback,header.Authorization,header.x-holdfast-error", "shop/done", anywhere, keepsBody},
	{"show orders a", "declined ORD-7712", anywhere, keepsJSON},
	{"show orders a --body", "ORD-7712", anywhere, keepsBytes},
	{"show --from orders.dlq #1", "x-exception-stacktrace", onBroker, keepsJSON},
	{"show --from orders.dlq #2", "declined", onBroker, keepsJSON},
	{"show 1", "declined ORD-7712", inStore, keepsJSON},
	{"try orders --http SERVICE --why test", "declined", anywhere, keepsNothing},
	{"export orders --why test", "", anywhere, keepsAll},
	{"import EXPORT --dry-run", "", onBroker, keepsNothing},
	{"replay orders --dry-run", "", anywhere, keepsNothing},
	{"replay orders --set body.order=1 --filter header.callback=*shop* --dry-run", "ORD-7712", anywhere, keepsNothing},
	{"replay orders --set body.hook=x --set header.callback=y --dry-run", "ORD-7712", anywhere, keepsNothing},
	{"edit orders a --set-header callback=none --dry-run", "shop/done", anywhere, keepsNothing},
	{"discard orders --filter body.hook=*shop* --dry-run", "declined", anywhere, keepsNothing},
	{"resume orders --yes", "", onBroker, keepsNothing},
	{"answer orders b --body {} --yes", "", onBroker, keepsNothing},
	{"queue", "", inStore, keepsNothing},
	{"groups", "declined", inStore, keepsNothing},
	{"groups show GROUP", "declined", inStore, keepsNothing},
	{"groups set GROUP --owner payments", "", inStore, keepsNothing},
	{"groups join OTHER GROUP --why test", "", inStore, keepsNothing},
	{"groups part OTHER --why test", "", inStore, keepsNothing},
	{"messages", "declined", inStore, keepsNothing},
	{"messages --columns body.hook,body.email,header.callback,header.x-exception-message", "shop/done", inStore, keepsNothing},
	{"plan new number:1 --set body.order=1 --why test", "declined", inStore, keepsNothing},
	{"plan list", "", inStore, keepsNothing},
	{"plan show 1", "ORD-7712", inStore, keepsNothing},
	{"plan edit 1 --set body.order=2 --why test", "", inStore, keepsNothing},
	{"groups split GROUP header.callback --why test", "", inStore, keepsNothing},
	{"groups", "declined", inStore, keepsNothing},
	{"audit", "", inStore, keepsNothing},
	{"store status", "", inStore, keepsNothing},
	{"outbox list --state all", "", inTables, keepsJSON},
	{"outbox show ROW", "shop/done", inTables, keepsJSON},
	{"outbox show ROW --body", "ORD-7712", inTables, keepsBytes},
	{"setaside list", "declined", inTables, keepsJSON},
	{"setaside show ASIDE", "declined ORD-7712", inTables, keepsJSON},
	{"setaside replay --all --dry-run", "", inTables, keepsJSON},
}

// withoutShownRows says of each other command why it needs no row.
var withoutShownRows = map[string][]string{
	"its log has a test below": {"consume"},
	"it shows the console's pages, and the console's tests visit every route": {"serve", "console", "demo", "chaos serve"},
	"it needs a real broker, and prints messages through the view of peek":    {"park"},
	"it prints the plan as plan show does, or only its state": {
		"plan", "plan start", "plan approve", "plan rate", "plan undo", "plan deployed", "plan pause", "plan cancel",
	},
	"it prints names, states and counts, but no part of a message": {
		"chaos", "chaos consumer", "chaos broker", "doctor", "login", "logout", "erase", "migrate", "relay", "health", "rules", "provision", "publish", "takeover", "version",
		"queue show", "queue pause", "queue resume", "queue limit", "queue pass-brake", "queue mute", "queue accept",
		"store", "store reread", "store give-back", "store rescue", "store migrate", "store declare-restore", "store dismiss-restore",
		"outbox", "outbox status", "outbox rearm", "outbox release", "outbox republish", "outbox move", "outbox prune", "inbox", "inbox prune", "inbox same", "inbox different",
		"setaside", "setaside reasons", "setaside drop", "topology", "topology export", "topology check", "topology diff", "topology graph",
	},
}

func TestShown_every_command_has_its_rows(t *testing.T) {
	t.Parallel()
	root := NewRoot(Env{})
	var covered []string
	for _, names := range withoutShownRows {
		covered = append(covered, names...)
	}
	for _, row := range shownRows {
		cmd, _, _ := root.Find(strings.Fields(row.line))
		covered = append(covered, strings.TrimPrefix(cmd.CommandPath(), "holdfast "))
	}
	walkCommands(root, func(cmd *cobra.Command) {
		if name := strings.TrimPrefix(cmd.CommandPath(), "holdfast "); !slices.Contains(covered, name) {
			t.Errorf("%s needs a line in shownRows, or a reason in withoutShownRows", name)
		}
	})
}

// shownSite has the planted messages in one place.
type shownSite struct {
	*fake
	where     int
	hasPolicy bool
	remote    bool
	words     map[string]string // for the placeholders of a row
}

func TestShown_no_command_prints_a_planted_value(t *testing.T) {
	t.Parallel()
	t.Run("on the broker", func(t *testing.T) {
		o := newStoreFixture(t)
		delete(o.vars, "HOLDFAST_STORE")
		plant(o, onBroker).checkRows()
	})
	t.Run("on the broker, beside a store", func(t *testing.T) { plant(newStoreFixture(t), onBroker).checkRows() })
	t.Run("in a database", func(t *testing.T) { plant(newStoreFixture(t), inStore).checkRows() })
	t.Run("through a console", func(t *testing.T) { plant(newConsoleFixture(t), inStore).checkRows() })
	t.Run("through a console without rules", func(t *testing.T) {
		o := newStoreFixture(t)
		o.startConsole(console.Access{Tokens: []console.Token{{Name: "anna", Secret: tokenOf("anna"), Permission: testPeople["anna"]}}})
		o.park("orders.parked", "a", func(c *broker.Capture, m *broker.Message) {
			c.Error = "declined with password=Zqnamed"
			m.Headers["callback"] = plantedHeaders()["callback"]
		})
		o.drainOnce("orders.parked")
		o.must(o.store.CatchUp(t.Context()))
		o.runLine("export orders --why test", cmdutil.ExitOK, `"type":"message"`, "Zqnamed", "Zq7headerurl")
		o.runLine("try orders --http "+newRecordingService(t, "never").URL, cmdutil.ExitOK, "1 of 1")
	})
	t.Run("in the outbox and the inbox", func(t *testing.T) {
		t.Parallel()
		plantInTables(newFakeWithDatabase(t)).checkRows()
	})
}

func plant(o *storeFixture, where int) *shownSite {
	s := &shownSite{fake: o.fake, where: where, hasPolicy: o.vars["HOLDFAST_STORE"] != "", remote: o.console != nil}
	o.must(o.store.SetPolicy(o.t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"email"}}}, failures.Act{By: "anna", Why: "test"}))
	for id, queue := range map[string]string{"a": "orders.parked", "h": "orders.hold"} {
		o.park(queue, id, plantIn)
	}
	o.park("orders.parked", "b", plantIn)
	for _, m := range []*broker.Message{
		{Body: []byte(plantedBody), Headers: map[string]any{
			"x-exception-message": plantedError, "x-exception-stacktrace": []byte("java.io.IOException: " + plantedError + "\n\tat shop.Pay.call(Pay.java:7)"),
		}},
		{Body: fmt.Appendf(nil, `{"error":%q,"queue":"orders","payload":%s}`, "twice "+plantedError, plantedBody), Headers: map[string]any{}},
	} {
		m.Headers["Authorization"] = plantedHeaders()["Authorization"]
		o.Bind(membroker.Exchange, "orders.dlq", "orders.dlq")
		o.must(o.Publish(o.t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "orders.dlq"}, m))
	}
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			http.Error(w, plantedError, http.StatusUnprocessableEntity)
		}
	}))
	o.t.Cleanup(service.Close)
	s.words = map[string]string{"SERVICE": service.URL, "EXPORT": filepath.Join(o.t.TempDir(), "export.jsonl")}
	o.must(os.WriteFile(s.words["EXPORT"], []byte(o.run("export", "orders", "--no-store").out), 0o600))
	if where == inStore {
		o.drainOnce("orders.parked")
		o.drainOnce("orders.dlq")
		o.must(o.store.CatchUp(o.t.Context()))
		l, err := o.store.Groups.List(o.t.Context(), "", 2)
		o.must(err)
		s.words["GROUP"] = l.Groups[0].ID
		s.words["OTHER"] = l.Groups[1].ID
	}
	return s
}

func plantIn(c *broker.Capture, m *broker.Message) {
	c.Error = plantedError
	c.Cause = plantedError
	c.FirstError = plantedError
	c.Failures = 2
	m.Body = []byte(plantedBody)
	m.Headers = plantedHeaders()
	m.ReplyTo = "replies"
}

func plantInTables(f *fake, db *sql.DB) *shownSite {
	inTransaction(f.t, db, func(tx *sqlite.Tx) error {
		row := outbox.Message{ID: rowID + "0", Key: "orders", Type: "order.placed", Headers: map[string]string{}, Payload: []byte(plantedBody)}
		for name, value := range plantedHeaders() {
			row.Headers[name] = fmt.Sprint(value)
		}
		return outbox.Add(f.t.Context(), tx, row)
	})
	inTransaction(f.t, db, func(tx *sqlite.Tx) error {
		m := &holdfast.Message{ID: "17", Body: []byte(plantedBody), Headers: plantedHeaders(), Origin: broker.Origin{Queue: "orders"}}
		return inbox.SetAside(f.t.Context(), tx, "billing", m, "no_order", plantedError)
	})
	aside := regexp.MustCompile(`"id":"([^"]+)"`).FindStringSubmatch(f.run("setaside", "list", "-o", "json").out)
	return &shownSite{fake: f, where: inTables, words: map[string]string{"ROW": rowID + "0", "ASIDE": aside[1]}}
}

func (s *shownSite) checkRows() {
	for _, row := range shownRows {
		if row.where&s.where == 0 {
			continue
		}
		args := strings.Fields(row.line)
		for i, word := range args {
			if value, is := s.words[word]; is {
				args[i] = value
			}
		}
		if s.remote && args[0] == "export" {
			args = append(args, "--without-hidden") // or a console exports nothing
		}
		for _, format := range []string{cmdutil.OutputText, cmdutil.OutputJSON, cmdutil.OutputCSV} {
			r := s.run(slices.Concat(args, []string{"-o", format})...)
			text := r.out + r.errOut
			if format == cmdutil.OutputText && (r.code > cmdutil.ExitIncomplete || !strings.Contains(text, row.shows)) {
				s.t.Errorf("%s ends with %d, and should show %q:\n%s", row.line, r.code, row.shows, text)
			}
			if problem := s.checkOutput(text, row.keeps, format); problem != "" {
				s.t.Errorf("%s -o %s %s:\n%s", row.line, format, problem, text)
			}
		}
	}
}

// checkOutput says what is wrong with an output.
func (s *shownSite) checkOutput(text string, keeps int, format string) (problem string) {
	if (keeps == keepsJSON || keeps == keepsBody) && format != cmdutil.OutputJSON {
		keeps = keepsNothing
	}
	whole := withBodiesDecoded(text)
	if keeps != keepsNothing && strings.Contains(whole, "xxxxx@shop/done") && !strings.Contains(text, `"columns"`) {
		return "does not keep the original"
	}
	var allowed []string
	if !s.hasPolicy {
		allowed = []string{"Zq7policy"}
	}
	switch keeps {
	case keepsAll, keepsJSON:
		if s.remote && strings.Contains(whole, "Zq7policy") {
			return "has a value that the console hides"
		}
		return ""
	case keepsBody:
		whole = bodyFields.ReplaceAllString(text, "")
	case keepsBytes:
		allowed = append(allowed, "Zq7bodyurl")
	}
	if leaks := slices.DeleteFunc(plantedValue.FindAllString(whole, -1), func(v string) bool { return slices.Contains(allowed, v) }); len(leaks) > 0 {
		return fmt.Sprint("prints ", leaks)
	}
	return ""
}

func withBodiesDecoded(text string) string {
	for _, quoted := range base64Text.FindAllString(text, -1) {
		if data, err := base64.StdEncoding.DecodeString(strings.Trim(quoted, `"`)); err == nil {
			text += "\n" + string(data)
		}
	}
	return text
}

func TestShown_a_masked_error_keeps_its_group_and_its_message_can_be_imported(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "a", plantIn)
	group := broker.Fingerprint(plantedError)
	f.want(f.run("parked", "orders", "--messages", "-o", "json"), cmdutil.ExitOK, group)
	f.want(f.run("discard", "orders", "--group", group, "--dry-run"), cmdutil.ExitOK, "1 ")
	whole := f.run("show", "orders", "a", "-o", "json").out
	err := triage.ReadExport(strings.NewReader(whole), func(m *broker.Stored) error {
		if string(m.Message.Body) != plantedBody || triage.Failure(m) != plantedError || m.Message.Headers["Authorization"] != plantedHeaders()["Authorization"] {
			t.Errorf("the JSON has changed the message: %s", whole)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestShown_the_log_of_consume_has_no_planted_value(t *testing.T) {
	t.Parallel()
	text := strings.ReplaceAll(plantedError, "Zq7policy", "ada")
	for name, args := range map[string][]string{
		"command": {"--exec", "echo '" + text + "' >&2; exit 65"},
		"worker":  {"--worker", "--exec", "echo 'declined ORD-7712 with password=Zqnamed' >&2; exit 1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFake(t)
			if err := f.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{Body: []byte("{}"), Headers: plantedHeaders()}); err != nil {
				t.Fatal(err)
			}
			signals := make(chan os.Signal, 1)
			log, ended := f.start(signals, func(int) {}, slices.Concat([]string{"consume", "--queue", "orders"}, args)...)
			testenv.Eventually(t, time.Minute, "the error is logged", func() bool { return strings.Contains(log.String(), "declined ORD-7712") })
			signals <- os.Interrupt
			<-ended
			if plantedValue.MatchString(log.String()) {
				t.Error(log.String())
			}
		})
	}
}

func TestShown_no_command_echoes_a_URL_in_the_place_of_a_name(t *testing.T) {
	o := newStoreFixture(t)
	const url = "amqp://svc:Zqnamed@127.0.0.1:1/"
	check := func(args ...string) {
		if r := o.run(args...); r.code == cmdutil.ExitOK || plantedValue.MatchString(r.out+r.errOut) {
			t.Errorf("%q ends with %d and prints:\n%s%s", args, r.code, r.out, r.errOut)
		}
	}
	check(url)
	walkCommands(NewRoot(Env{}), func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		for _, operands := range [][]string{{url}, {"orders", url}, {url, "a"}} {
			check(slices.Concat(path, operands)...)
		}
		for _, name := range nameFlags {
			if cmd.Flag(name) != nil && cmd.Flag(name).NoOptDefVal == "" {
				check(slices.Concat(path, strings.Fields(needed[strings.Join(path, " ")]), []string{"--" + name, url})...)
			}
		}
	})
}
