package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func TestReplay_asks_about_each_queue_of_a_shared_dead_letter_queue(t *testing.T) {
	t.Parallel()
	f := newFakeWithSharedDLQ(t)
	f.park("b", "of unknown size")
	f.setRules("b", queues.Rules{MaxLength: new(int64(1000)), MaxBytes: new(int64(5000))})
	const warning = "oldest messages of b above a length of 1000 or 5000 bytes"
	f.want(f.run("replay", "--from", "orders.dlq", "--dry-run"), cmdutil.ExitOK, warning)
	f.want(f.run("replay", "--from", "orders.dlq"), cmdutil.ExitUsage, warning, "--yes")
	f.wantDepth("orders.dlq", 6)
	f.want(f.run("replay", "a", "c", "--from", "orders.dlq"), cmdutil.ExitOK, "replayed 4,")
	f.want(f.run("replay", "b", "--from", "orders.dlq", "--yes"), cmdutil.ExitOK, warning, "replayed 2,")
}

func TestSetAside_asks_before_a_replay_into_a_queue_with_a_limit(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	f.DeclareQueue("roomy")
	putAside(t, db, "1", "paid")
	putAside(t, db, "2", "paid")
	f.park("orders", "of unknown size")
	f.setRules("orders", queues.Rules{MaxBytes: new(int64(9000))})
	const warning = "oldest messages of orders above 9000 bytes"
	f.want(f.run("setaside", "replay", "--all"), cmdutil.ExitUsage, warning, "--yes")
	f.wantDepth("orders", 1)
	f.want(f.run("setaside", "replay", "--all", "--limit", "1", "--to-queue", "roomy"), cmdutil.ExitOK, "gave back 1 of 1")
	f.want(f.run("setaside", "replay", "--all", "--yes"), cmdutil.ExitOK, warning, "gave back 1 of 1")
}

func TestEveryCommandThatCopiesAsksAboutALimit(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	f.DeclareQueue("orders.hold")
	f.park("orders.hold", "held")
	file := filepath.Join(t.TempDir(), "orders.jsonl")
	if err := os.WriteFile(file, []byte(f.run("export", "orders", "--limit=1").out), 0o600); err != nil {
		t.Fatal(err)
	}
	f.park("orders", "of unknown size")
	f.setRules("orders", queues.Rules{MaxBytes: new(int64(5000))})
	const warning = "oldest messages of orders above 5000 bytes"
	f.want(f.run("replay", "orders", "--key=none"), cmdutil.ExitOK, "replayed 0,")
	f.want(f.run("resume", "orders", "--key=none"), cmdutil.ExitOK, "resumed 0,")
	f.want(f.run("resume", "orders", "--output=json"), cmdutil.ExitUsage, `"type":"result"`)
	for copies, command := range [][]string{
		{"import", file, "--to-queue=orders"}, {"resume", "orders"}, {"edit", "orders", "#1", "--set-header=a=b"}, {"replay", "orders"},
	} {
		if command[0] != "resume" {
			f.want(f.run(append(command, "--dry-run")...), cmdutil.ExitOK, warning)
		}
		f.want(f.run(command...), cmdutil.ExitUsage, warning, "--yes")
		f.wantDepth("orders", 1+copies)
		f.want(f.run(append(command, "--yes")...), cmdutil.ExitOK, warning)
	}
}

func TestSetAside_asks_if_the_named_management_API_cannot_be_used(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	putAside(t, db, "1", "paid")
	f.env.RabbitMQRules = app.RabbitMQRules
	const warning = "cannot tell whether the broker deletes messages"
	urls := []string{"htp://rabbit:15672"}
	for _, status := range []int{
		http.StatusUnauthorized, http.StatusForbidden,
		http.StatusNotFound,   // the user has no permissions on the virtual host
		http.StatusBadRequest, // the URL ends in /api
		http.StatusBadGateway,
	} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer api.Close()
		urls = append(urls, api.URL, "https://"+api.Listener.Addr().String())
	}
	for _, url := range urls {
		f.want(f.run("setaside", "replay", "--all", "--management", url), cmdutil.ExitUsage, warning, "--yes")
		f.wantDepth("orders", 0)
	}
	f.want(f.run("setaside", "replay", "--all", "--management", urls[0], "--yes"), cmdutil.ExitOK, warning, "gave back 1 of 1")
}

func TestAReplayAsksIfTheManagementAPIIsSilent(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	silent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer silent.Close()
	f.env.RabbitMQRules = func(b app.Broker, api app.ManagementAPI) queues.RulesFunc {
		api.URL = silent.URL
		return app.RabbitMQRules(b, api)
	}
	f.want(f.run("replay", "orders", "--management", silent.URL), cmdutil.ExitUsage, "cannot tell whether", "--yes")
	f.want(f.run("replay", "orders"), cmdutil.ExitUsage, "cannot tell whether", "--yes")
	f.want(f.run("edit", "orders", "#1", "--set-header=a=b"), cmdutil.ExitUsage, "cannot tell whether", "--yes")
	f.wantDepth("orders", 0)
	f.want(f.run("replay", "orders", "--yes"), cmdutil.ExitOK, "cannot tell whether", "replayed 1,")
	f.parkMany(1)
	f.want(f.run("replay", "orders", "--accept-risk=unknown-limits"), cmdutil.ExitOK, "replayed 1,")

	// A held message returns to its queue anyway.
	f.park("orders.hold", "held")
	f.want(f.run("resume", "orders"), cmdutil.ExitOK, "cannot tell whether", "resumed 1,")
}

func TestSetAside_does_not_blame_the_management_API_for_a_missing_queue(t *testing.T) {
	t.Parallel()
	f, db := newFakeWithDatabase(t)
	putAside(t, db, "1", "paid")
	f.env.RabbitMQRules = app.RabbitMQRules
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	if r := f.run("setaside", "replay", "--all", "--to-queue", "gone", "--management", api.URL); strings.Contains(fmt.Sprint(r), "cannot tell") {
		t.Errorf("%+v", r)
	}
}

func (f *fake) setRules(queue string, rules queues.Rules) {
	f.env.RabbitMQRules = func(app.Broker, app.ManagementAPI) queues.RulesFunc {
		return func(_ context.Context, asked string) queues.Rules {
			return map[string]queues.Rules{queue: rules}[asked]
		}
	}
}
