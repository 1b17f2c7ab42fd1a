package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// startConsoleCommand runs holdfast console. await returns a page once it has a text.
func (f *fake) startConsoleCommand(names ...string) (await func(path, text string) string, stop func()) {
	signals, ended, out := make(chan os.Signal, 1), make(chan int, 1), &syncBuffer{}
	env := f.env
	env.Args = append([]string{"console", "--listen", "127.0.0.1:0"}, names...)
	env.Stdin, env.Stdout, env.Stderr, env.Signals = strings.NewReader(""), out, out, signals
	go func() { ended <- Run(f.t.Context(), env) }()
	address := regexp.MustCompile(`http://127\.0\.0\.1:\d+`)
	testenv.Eventually(f.t, time.Minute, "the console's address", func() bool { return address.MatchString(out.String()) || len(ended) > 0 })
	base := address.FindString(out.String())
	if base == "" {
		f.t.Fatalf("the console has ended: %s", out)
	}
	await = func(path, text string) (page string) {
		f.t.Helper()
		testenv.Eventually(f.t, time.Minute, path+" has "+text, func() bool {
			_, page = httpGet(f.t, base+path)
			return strings.Contains(page, text)
		})
		return page
	}
	return await, func() {
		signals <- os.Interrupt
		if code := <-ended; code != cmdutil.ExitOK {
			f.t.Errorf("exit code %d\n%s", code, out)
		}
	}
}

// The console's database is deleted at its end, so a drain would lose the only copy of each message.
func TestConsole_with_a_file_that_drains_leaves_all_messages_in_their_queues(t *testing.T) {
	t.Parallel()
	for name, entry := range map[string]string{
		"names":    `{queues: [orders], dead_letters: [mail.dlq]}`,
		"patterns": `{queues: ["*"], dead_letters: ["*.dlq"]}`,
	} {
		t.Run(name, func(t *testing.T) {
			var notifications atomic.Int64
			webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { notifications.Add(1) }))
			defer webhook.Close()
			f, env := newFakeWithConfig(t, fmt.Sprintf("store: {url: {env: HOLDFAST_STORE}}\nwebhook: {url: %q}\nbrokers: {default: %s}", webhook.URL, entry))
			f.DeclareQueue("mail.dlq")
			f.listQueues().set(nil, parkedQueueOf("orders"), broker.FailureQueue{Queue: "mail.dlq", ByName: true})
			f.park("orders.parked", "a")
			f.park("orders.parked", "b")
			f.park("mail.dlq", "c")

			await, stop := f.startConsoleCommand()
			await("/", "Read 3 of 3")
			await("/api/v1/queues", `"state":"idle"`)
			stop()

			for queue, want := range map[string]int{"orders.parked": 2, "mail.dlq": 1} {
				f.wantDepth(queue, want)
				if drained, err := f.Drained(t.Context(), queue); drained || err != nil {
					t.Errorf("%s is flagged as drained: %v", queue, err)
				}
			}
			if _, err := os.Stat(strings.TrimPrefix(env["HOLDFAST_STORE"], "sqlite:")); err == nil || notifications.Load() > 0 {
				t.Errorf("the file's store was created, or its webhook got %d notifications", notifications.Load())
			}
		})
	}
}
