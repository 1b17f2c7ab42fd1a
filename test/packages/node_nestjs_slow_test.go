//go:build slow && unix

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
	p.useDatabase()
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
