//go:build unix

package packages

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestNestJSTransport(t *testing.T) {
	for _, part := range []string{"verdicts", "rabbitmq", "kafka"} {
		t.Run(part, func(t *testing.T) {
			p := newSourceProject(t, node)
			if part == "kafka" {
				p.env = append(p.env, "HOLDFAST_BROKER="+testenv.NeedKafka(t, "kafka4").URL)
			}
			p.start(p.copyPrograms(nodePrograms)+"/nestjs.js", part, "nest"+testenv.RandomName(26)).wantExit(0)
		})
	}
}

func TestNestJSAcks(t *testing.T) {
	for _, part := range []string{"rules", "withheld", "late"} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			p := newSourceProject(t, node)
			p.start(p.copyPrograms(nodePrograms)+"/nestjs-acks.js", part).wantExit(0)
		})
	}
}

func TestNestJSRequests(t *testing.T) {
	for part, counters := range map[string][]string{
		"same": {
			"ours0: received 33: done 16, delayed 0, held 0, parked 0, discarded 17",
			`\"RpcException of a text\" has failed: RpcException: sold out`, `\"plain error\" has failed: RangeError: no such card`,
			`\"no handler\" has failed: Discard: no handler has this pattern`,
		},
		"failures": {"mixed: received 7: done 2, delayed 1, held 0, parked 0, discarded 4", "slow: received 3: done 1, delayed 0, held 0, parked 0, discarded 2"},
		"crashes":  {"done 1, delayed 0, held 0, parked 1, discarded 0"},
		"cuts":     {"cut-quorum: received 6: done 4, delayed 0, held 0, parked 0"},
		"stops":    {"done 0, delayed 0, held 0, parked 0, discarded 1"},
		"pauses":   nil,
		"warnings": nil,

		"rejections": {"rejected: received 2: done 0, delayed 0, held 0, parked 2", "late: received 2: done 1, delayed 0, held 0, parked 1"},
	} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			p := newSourceProject(t, node)
			p.start(p.copyPrograms(nodePrograms)+"/nestjs-requests.js", part, t.TempDir()).wantExit(0)
			for _, text := range counters {
				if !strings.Contains(p.output(), text) {
					t.Errorf("the log lacks %q", text)
				}
			}
		})
	}
}

func TestNestJSAsOnThePage(t *testing.T) {
	p := newSourceProject(t, node)
	path := p.copyPrograms(nodePrograms) + "/nestjs-page.mjs"
	must(t, os.WriteFile(path, []byte(withSamples(t, path)), 0o600))
	p.start(path).wantExit(0)
}

func TestNestJSExample(t *testing.T) {
	p, dir := newNodeProject(t, "../../examples/node/shop/src")
	// Kafka has no virtual hosts, so the example gets a topic and a group of its own.
	name := "shop" + testenv.RandomName(26)
	shell(t, `cp examples/node/shop/tsconfig.json "$1"; cd "$1"; mkdir src
		for file in *.ts; do sed "s|\"shop|\"$2|g; s|/events\"|/$2\"|" "$file" >"src/$file"; done`, dir, name)
	p.start(typeScriptCompiler, "--project", dir).wantExit(0)
	p.start(dir + "/dist/shop.test.js").wantExit(0)
	for _, broker := range []string{"embedded", "rabbitmq", "kafka"} {
		t.Run(broker, func(t *testing.T) {
			p := newProject(t, node)
			const invalid = `{"id":4,"amount":-1}`
			sendInvalid := func() {
				p.holdfast("publish --exchange " + name + " --key " + name + ".orders --type order.placed --body " + invalid)
			}
			switch broker {
			case "rabbitmq":
				sendInvalid = func() { p.publish(name+"/"+name, amqp.Publishing{Type: "order.placed", Body: []byte(invalid)}) }
			case "embedded":
				p.env = append(p.env, "HOLDFAST_BROKER=embedded:"+t.TempDir())
			case "kafka":
				p.env = append(p.env, "HOLDFAST_BROKER="+testenv.NeedKafka(t, "kafka4").URL)
			}
			visitNestJSShop(t, p, dir+"/dist/main.js", name, sendInvalid)
		})
	}
}

// visitNestJSShop brings a duplicate, an invalid event and lost connections.
func visitNestJSShop(t *testing.T, p *project, main, name string, sendInvalid func()) {
	ask := p.useDatabase()
	p.env = append(p.env, "PORT=0", "REVIEW_AFTER_SECONDS=1")
	app := p.start(main)
	p.await("the shop is at")
	address := regexp.MustCompile(`the shop is at (\S+)/orders`).FindStringSubmatch(p.output())[1]
	status := func(method, path, body string) int {
		request, err := http.NewRequestWithContext(t.Context(), method, address+path, strings.NewReader(body))
		must(t, err)
		request.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(request)
		must(t, err)
		must(t, response.Body.Close())
		return response.StatusCode
	}
	order := func(body string) {
		if got := status(http.MethodPost, "/orders", body); got != http.StatusAccepted {
			t.Fatalf("the order %s has got the status %d", body, got)
		}
	}
	testenv.Eventually(t, patience, "the shop is ready", func() bool { return status(http.MethodGet, "/ready", "") == http.StatusOK })
	order(`{"id":2,"amount":5}`)
	order(`{"id":2,"amount":5}`)
	testenv.Eventually(t, patience, "the duplicate is seen", func() bool { return ask("SELECT sum(duplicates) FROM holdfast.inbox") == "1" })
	ask("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND usename = user AND pid <> pg_backend_pid()")
	order(`{"id":3,"amount":7}`)
	sendInvalid()

	p.await("receipt for order 2", "receipt for order 3", "please review order 2", "please review order 3", "order.placed needs a person")
	must(t, syscall.Kill(-app.Process.Pid, syscall.SIGTERM))
	app.wantExit(bySignal) // NestJS raises it again
	p.await("in flight 0")
	p.holdfast("parked "+name+"/"+name, "amount must be a positive number")
	if paid := ask("SELECT sum(amount) FROM payments"); paid != "12" {
		t.Errorf("the payments add up to %s", paid)
	}
}
