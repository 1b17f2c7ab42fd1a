package serve

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const cardNumber = "4111111111111111"

var acceptingLine = regexp.MustCompile(`(accept_weakening: \S+)\n`)

// newEmbeddedHost has a parked message with a card number in each queue.
func newEmbeddedHost(t *testing.T, queues ...string) *host {
	h := &host{t: t, dir: t.TempDir(), env: []string{"HOLDFAST_STORE=" + app.LocalStore, "HOLDFAST_BROKER=" + app.LocalBroker, "PATH=" + os.Getenv("PATH")}}
	h.parkCards(queues...)
	return h
}

func (h *host) parkCards(queues ...string) {
	cli := testenv.CLI{T: h.t, Patience: patience, Command: func(ctx context.Context, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Dir, cmd.Env = h.dir, h.env
		return cmd
	}}
	for _, queue := range queues {
		h.run(testenv.ExitOK, `publish --declare --body {"card":"`+cardNumber+`"} --queue `+queue)
		cli.Consume(1, "--queue", queue, "--exec", "exit 65")
	}
}

// writeFile replaces a file in one step.
func (h *host) writeFile(name, text string) {
	path := filepath.Join(h.dir, name)
	must(h.t, os.WriteFile(path+".new", []byte(text), 0o600))
	must(h.t, os.Rename(path+".new", path))
}

func TestServe_weakens_its_store_only_with_the_line_from_its_error(t *testing.T) {
	t.Parallel()
	const minimal = "brokers: {default: {queues: [orders]}}\n"
	const strict = minimal + "hide: {fields: [card]}\nretention: {closed_days: 90}\n"
	h := newEmbeddedHost(t, "orders")
	h.writeFile("serve.yaml", strict)
	h.writeFile("mine.yaml", minimal)
	production := h.serve("--config", "serve.yaml")
	production.await("/messages/1", "exit code 65")
	showsCard := func() bool { return strings.Contains(production.get("/messages/1"), cardNumber) }

	changes := []string{`hide.fields loses "card"`, "retention.closed_days falls from 90 days to 14 days"}
	line := acceptingLine.FindStringSubmatch(h.run(testenv.ExitUsage, "serve --config mine.yaml --check", changes...))
	if line == nil {
		t.FailNow()
	}
	h.run(testenv.ExitUsage, "serve --config mine.yaml --listen 127.0.0.1:0", line[1])
	h.serve("--ingest", "orders").stop() // without a file, it keeps the store's rules

	h.writeFile("serve.yaml", minimal)
	testenv.Eventually(t, patience, "the log has the line", func() bool { return strings.Contains(production.log(), line[1]) })
	production.await("/metrics", "\nholdfast_config_refused 1")
	if showsCard() {
		t.Fatal("a refused reload shows the card")
	}

	h.writeFile("serve.yaml", minimal+line[1])
	testenv.Eventually(t, patience, "the accepted change shows the card", showsCard)
	h.run(testenv.ExitOK, "audit", "weakening accepted", changes[0])
	h.serve("--config", "serve.yaml").stop() // another replica

	h.writeFile("serve.yaml", strict+line[1])
	testenv.Eventually(t, patience, "the card is hidden again", func() bool { return !showsCard() })
	h.writeFile("mine.yaml", minimal+line[1])
	h.run(testenv.ExitUsage, "serve --config mine.yaml --check", changes...)
	production.stop()
}

func (p *process) getAs(token, path string) string {
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, "http://"+address.FindStringSubmatch(p.log())[1]+path, nil)
	must(p.t, err)
	request.Header.Set("Authorization", "Bearer "+strings.Repeat(token, 24))
	response, err := http.DefaultClient.Do(request)
	must(p.t, err)
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	must(p.t, err)
	return string(body)
}

func TestPatterns_match_the_names_that_services_use_on_the_embedded_broker(t *testing.T) {
	t.Parallel()
	h := newEmbeddedHost(t, "billing.invoices", "auth.resets")
	h.writeFile("serve.yaml", `
brokers: {default: {queues: [billing.invoices, auth.resets]}}
sensitive_keys: ["queue:auth.*"]
teams:
  billing: {owns: "broker:default queue:billing.*"}
  shop: {owns: "broker:default"}
console:
  tokens:
    - {name: billing, role: operator, team: billing, secret: bbbbbbbbbbbbbbbbbbbbbbbb}
    - {name: shop, role: operator, team: shop, secret: ssssssssssssssssssssssss}
    - {name: grant, role: operator, queues: ["billing.*"], secret: gggggggggggggggggggggggg}
`)
	p := h.serve("--config", "serve.yaml")
	testenv.Eventually(t, patience, "both messages are kept", func() bool {
		return strings.Contains(h.run(testenv.ExitOK, "store status --output json"), `"waiting":2`)
	})
	for token, ofBilling := range map[string]bool{"b": true, "g": true, "s": false} {
		list := p.getAs(token, "/api/v1/messages")
		if strings.Contains(list, "billing_invoices") != ofBilling || strings.Contains(list, "auth_resets") == ofBilling {
			t.Errorf("the token %s sees %s", token, list)
		}
	}
	if bodies := p.getAs("s", "/api/v1/messages/1") + p.getAs("s", "/api/v1/messages/2"); strings.Contains(bodies, cardNumber) {
		t.Errorf("shop reads billing's message, or the secret: %s", bodies)
	}
	h.run(testenv.ExitOK, "messages queue:billing.*", "1 of 1 message")
	h.run(testenv.ExitOK, "serve --config serve.yaml --check", `billing_invoices on the broker "default" belongs to team billing`)
	p.stop()
}

// On the embedded broker, the stored names of these queues all have underscores.
func TestPatterns_tell_a_dot_from_an_underscore_on_the_embedded_broker(t *testing.T) {
	t.Parallel()
	h := newEmbeddedHost(t, "billing.listed", "billing.unknown", "billing_claimed", "auth.old")
	must(t, os.RemoveAll(filepath.Join(h.dir, "holdfast-data", "broker", "service-names"))) // as if release 0.0.10 had made those queues
	h.parkCards("billing.invoices", "billing_address", "auth.reset_codes", "auth_audit")
	h.writeFile("serve.yaml", `
brokers: {default: {queues: [billing.listed, "*"]}}
sensitive_keys: ["queue:auth.*"]
teams:
  billing: {owns: "queue:billing.*"}
  shop: {owns: "queue:billing_claimed OR queue:*"}
console:
  tokens:
    - {name: admin, role: admin, secret: aaaaaaaaaaaaaaaaaaaaaaaa}
    - {name: billing, role: operator, team: billing, secret: bbbbbbbbbbbbbbbbbbbbbbbb}
    - {name: shop, role: operator, team: shop, secret: ssssssssssssssssssssssss}
    - {name: grant, role: operator, queues: ["billing.*"], secret: gggggggggggggggggggggggg}
`)
	p := h.serve("--config", "serve.yaml")
	testenv.Eventually(t, patience, "all messages are kept, and shop has the queue that it names", func() bool {
		return strings.Contains(h.run(testenv.ExitOK, "store status --output json"), `"waiting":8`) &&
			strings.Contains(p.getAs("s", "/api/v1/messages"), "billing_claimed")
	})
	for _, token := range []string{"b", "g", "s"} {
		list := p.getAs(token, "/api/v1/messages")
		for queue, readers := range map[string]string{
			"billing_listed": "bg", "billing_invoices": "bg", "billing_address": "s", "billing_claimed": "s", "billing_unknown": "",
		} {
			if sees := strings.Contains(list, queue); sees != strings.Contains(readers, token) {
				t.Errorf("the token %s sees %s: %v", token, queue, sees)
			}
		}
	}
	if list := p.getAs("a", "/api/v1/messages?q=-queue:billing.*"); strings.Contains(list, "billing_unknown") || !strings.Contains(list, "billing_address") {
		t.Errorf("a negated pattern selects %s", list)
	}
	for number := range 8 {
		page := p.getAs("a", "/api/v1/messages/"+strconv.Itoa(number+1))
		isSecret := strings.Contains(page, "auth_old") || strings.Contains(page, "auth_reset_codes")
		if strings.Contains(page, cardNumber) == isSecret {
			t.Errorf("secret: %v, but the page is %.300s", isSecret, page)
		}
	}
	p.stop()
}
