package cli

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
)

func TestInput_unknown_operators_select_nothing(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("GET https://bank.example/pay?id=7 gave code=-1", "no such file")
	for _, filter := range []string{"queue:orders --bank", "odd=~1", "ORD-1 || ORD-2", "ORD-1 OR"} {
		o.want(o.run("plan", "new", filter, "--discard", "--why", "test"), cmdutil.ExitUsage, "double quotes")
	}
	for _, filter := range []string{`"code=-1"`, "https://bank.example/pay?id=7"} {
		o.want(o.run("messages", filter), cmdutil.ExitOK, "1 message")
	}
	for _, word := range []string{"-bank", "-test.orders"} {
		o.want(o.run("messages", "queue:orders", word), cmdutil.ExitUsage, "double quotes")
	}
}

func TestInput_conditions_have_no_operators(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "marked", func(_ *broker.Capture, m *broker.Message) {
		m.Body = []byte("\ufeff" + `{"qty":-1,"ok!":"!a","ref":"<1@b>","sum":"YQ=="}`)
	})
	for _, c := range []string{"qty!=1", "qty>=1", "qty==1", "qty=>1", "qty = 1", "!qty=1", "qty=!1", "qty=~1", "$.qty=1", "lines[0].qty=1"} {
		f.want(f.run("peek", "orders", "--field", c), cmdutil.ExitUsage, "name=value")
		f.want(f.run("peek", "orders", "--header", c), cmdutil.ExitUsage, "name=value")
	}
	for _, c := range []string{"qty=-1", `"ok!"=?a`, "ref=<1@b>", "sum=YQ=="} {
		f.want(f.run("peek", "orders", "--field", c), cmdutil.ExitOK, "marked")
	}
}

func TestInput_the_console_tells_pasted_text_from_operators(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, "{}")
	const failure = "NOT NULL constraint failed, code=-1"
	f.park("orders.parked", "one", func(c *broker.Capture, m *broker.Message) {
		c.Error, m.Body = failure, []byte(`{"tenant":"acme","qty":1}`)
	})
	await := f.startServe("--ingest", "orders")
	await("/find?q="+url.QueryEscape(failure), 200, "qty")
	for _, q := range []string{"-acme", "qty != 1", "tenant -acme"} {
		await("/find?q="+url.QueryEscape(q), 200, "Nothing matches")
	}
	await("/find?q="+url.QueryEscape("qty =~ 1"), 400, "double quotes")
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.String()
}

func TestInput_an_edit_has_the_declared_encoding(t *testing.T) {
	for encoding, bodies := range map[string][2]string{"gzip": {gzipped("[1]"), gzipped("[2]")}, "utf-16": {"\xff\xfe1\x00", "\xff\xfe2\x00"}} {
		t.Run(encoding, func(t *testing.T) {
			o := newStoreFixture(t)
			o.park("orders.parked", "one", func(_ *broker.Capture, m *broker.Message) {
				m.ContentType, m.ContentEncoding, m.Body = "application/json", encoding, []byte(bodies[0])
			})
			try := func(line string) {
				o.want(o.runWith("[22", strings.Fields(line)...), cmdutil.ExitUsage, "not JSON")
				o.want(o.runWith("[22]", strings.Fields(line)...), cmdutil.ExitOK)
			}
			try("edit orders one --body - --dry-run")
			o.want(o.runWith(bodies[1], "edit", "orders", "one", "--body", "-", "--dry-run"), cmdutil.ExitOK)
			o.drainOnce("orders.parked")
			o.must(o.store.CatchUp(t.Context()))
			try("plan new number:1 --body - --why typo")
		})
	}
}

func TestInput_an_empty_configuration_is_refused(t *testing.T) {
	t.Parallel()
	for _, config := range []string{"", "\ufeff\n", "# nothing\n", "---\n", "hide:\n#  fields: [card]\n"} {
		f, _ := newFakeWithConfig(t, config)
		f.want(f.run("serve", "--check"), cmdutil.ExitUsage, "is empty")
	}
}

func TestInput_pasted_characters_in_a_configuration_are_refused(t *testing.T) {
	t.Parallel()
	for config, says := range map[string]string{"hide: {fields: [“card”]}": "whole names", "\nlease:\u00a05s": ":2: this line has", "hide:\n\tfields: [a]": "a tab"} {
		f, _ := newFakeWithConfig(t, config)
		f.want(f.run("serve", "--check"), cmdutil.ExitUsage, says)
	}
}

func TestInput_files_from_Windows_are_read(t *testing.T) {
	t.Parallel()
	const address = "nats://u:secret@eu\r\n"
	for _, content := range []string{"\ufeff" + address, "\xff\xfe" + strings.Join(strings.Split(address, ""), "\x00") + "\x00"} {
		f, env := newFakeWithConfig(t, "approval: TRUE\nbrokers: {eu: {url: {file: url}}}")
		if err := os.WriteFile(filepath.Join(filepath.Dir(env["HOLDFAST_CONFIG"]), "url"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		f.want(f.run("serve", "--check"), cmdutil.ExitOK, "need the approval")
	}
}

func TestInput_serve_names_the_rules_that_it_drops(t *testing.T) {
	t.Parallel()
	f, env := newFakeWithConfig(t, "hide: {fields: [EMAIL]}")
	o := storeFixtureAt(t, strings.TrimPrefix(env["HOLDFAST_STORE"], "sqlite:"))
	o.must(o.store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"card", "email"}}}, failures.Act{By: "admin"}))
	f.want(f.run("serve", "--check"), cmdutil.ExitUsage, `hide.fields loses "card"`)
	f.want(f.run("serve", "--listen", "127.0.0.1:0"), cmdutil.ExitUsage, `hide.fields loses "card"`)
}

func TestInput_a_wrong_flag_is_not_echoed(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, flag := range []string{"-pHunter2", "-password=Hunter2", "---password=Hunter2", "--password Hunter2", "--password:Hunter2"} {
		r := f.run("parked", flag)
		if f.want(r, cmdutil.ExitUsage); strings.Contains(fmt.Sprint(r), "unter2") {
			t.Errorf("%s: %v", flag, r)
		}
	}
}

func TestInput_a_replay_warns_of_headers_that_may_be_cut(t *testing.T) {
	o := newStoreFixture(t)
	o.park("orders.parked", "one", func(_ *broker.Capture, m *broker.Message) {
		m.Headers = map[string]any{"large": strings.Repeat("x", 130_000)}
	})
	o.runLine("replay orders --dry-run", cmdutil.ExitOK, "x-holdfast-cut")
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(t.Context()))
	o.runLine("plan new number:1 --why fixed", cmdutil.ExitOK, "x-holdfast-cut")
}

func TestInput_an_import_knows_its_message_after_a_give_back(t *testing.T) {
	o := newStoreFixture(t)
	o.DeclareQueue("orders.dlq")
	o.must(o.Publish(t.Context(), broker.Target{Queue: "orders.dlq"}, &broker.Message{Body: []byte("dead")}))
	file := filepath.Join(t.TempDir(), "export.jsonl")
	o.runLine("export orders --from orders.dlq --remove --yes --file "+file, cmdutil.ExitOK)
	o.runLine("import --yes "+file, cmdutil.ExitOK)
	o.drainOnce("orders.dlq")
	server, err := failures.NewServer(o.store, failures.ServerConfig{Brokers: []failures.Broker{{Name: "main", Driver: o.Peer()}}})
	o.must(err)
	_, err = server.GiveBack(t.Context(), "", nil, failures.Act{By: "anna", Why: "test"})
	o.must(err)
	o.wantDepth("orders.dlq", 1)
	o.runLine("import --yes "+file, cmdutil.ExitOK)
	o.wantDepth("orders.dlq", 1)
}
