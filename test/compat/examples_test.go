package compat

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// TestReleasedExamples expects the results that the release's own tests expected.
func TestReleasedExamples(t *testing.T) {
	e := examples{checkOutExamples(t, "f5b250d")}
	tool(t, e.dir, "go", "build", "-ldflags=-s -w", "-o", "bin/", "./examples/...", module+"/cmd/holdfast")
	t.Run("godoc_and_unittest", e.tests)
	t.Run("embedded", e.embedded)
	t.Run("everybroker", e.everyBroker)
	t.Run("rabbitmq", e.rabbitMQ)
	t.Run("readme", e.readme)
	t.Run("orders", e.orders)
	t.Run("sidecar_shell", e.shellSidecar)
	t.Run("sidecar_python", e.pythonSidecar)
}

type examples struct{ dir string }

func (e examples) program(name string) string { return filepath.Join(e.dir, "bin", name) }

func (e examples) tests(t *testing.T) {
	// Vet would look for the name of each example in this module.
	out := tool(t, e.dir, "go", "test", "-vet=off", "-v", "./...")
	if n := strings.Count(out, "--- PASS: Example"); n != 13 || !strings.Contains(out, "--- PASS: Test") {
		t.Errorf("%d examples ran, want 13 and the unit test:\n%s", n, out)
	}
}

func (e examples) embedded(t *testing.T) {
	start(t, nil, e.program("embedded")).exits(0, "Received:7 Done:3 Delayed:2 Held:0 Parked:2", "order-3: exhausted", "order-4: malformed")
}

func (e examples) everyBroker(t *testing.T) {
	server := natsWith(t, `{"ID":1,"Amount":1}`, `{"ID":2,"Amount":-1}`, `{"ID":3`, `{"ID":4,"Amount":4}`)
	p := start(t, nil, e.program("everybroker"), "-broker", server, "-queue", natsQueue)
	p.await("two orders are charged and two are parked", func() bool {
		return strings.Count(p.output(), "charged on attempt 1") == 2 && strings.Count(p.output(), "reason=") == 2
	})
	p.stop("Done:2 Delayed:2 Held:0 Parked:2")
}

func newVHost(t *testing.T) string { return testenv.Need(t, "rabbitmq4").VHost(t) }

func (e examples) rabbitMQ(t *testing.T) {
	start(t, []string{"AMQP_URL=" + newVHost(t)}, e.program("rabbitmq")).exits(0, "Received:8 Done:3 Delayed:2 Held:1 Parked:2")
}

func (e examples) readme(t *testing.T) {
	vhost := newVHost(t)
	conn, err := amqp.Dial(vhost)
	must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	must(t, err)
	_, err = ch.QueueDeclare("orders", true, false, false, false, nil)
	must(t, err)
	for _, body := range []string{`{"ID":1}`, "oops"} {
		must(t, ch.PublishWithContext(t.Context(), "", "orders", false, false, amqp.Publishing{Body: []byte(body)}))
	}
	has := func(queue string, messages int) bool {
		ch, err := conn.Channel() // a missing queue closes it
		must(t, err)
		defer ch.Close()
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		return err == nil && q.Messages == messages
	}
	p := start(t, []string{"AMQP_URL=" + vhost}, e.program("readme"))
	p.await("the malformed order is parked", func() bool { return has("orders.parked", 1) })
	p.stop()
	if !has("orders", 0) || !has("orders.parked", 1) {
		t.Error("the valid order was not processed")
	}
}

func (e examples) orders(t *testing.T) {
	database, address := newDatabase(t), testenv.FreeAddress(t)
	p := start(t, []string{"AMQP_URL=" + newVHost(t), "DATABASE_URL=" + database}, e.program("orders"), "-listen", address)
	p.await("it listens", func() bool { return strings.Contains(p.output(), "orders are taken") })
	db, err := pgx.Connect(t.Context(), database)
	must(t, err)
	defer db.Close(t.Context())
	for _, step := range []struct{ path, body, effect string }{
		{"orders", `{"customer":"anna","cents":500}`, "accounts WHERE invoices = 1 AND cents = 500"},
		{"payments", `{"order":"orders-1","cents":500}`, "invoices WHERE paid = 500"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/"+step.path, strings.NewReader(step.body))
		must(t, err)
		req.Header.Set("Idempotency-Key", step.path+"-1")
		resp, err := http.DefaultClient.Do(req)
		must(t, err)
		answer, err := io.ReadAll(resp.Body)
		must(t, errors.Join(err, resp.Body.Close()))
		if resp.StatusCode/100 != 2 {
			t.Fatalf("POST /%s: %s: %s", step.path, resp.Status, answer)
		}
		p.await("there are "+step.effect, func() (found bool) {
			must(t, db.QueryRow(t.Context(), "SELECT count(*) = 1 FROM "+step.effect).Scan(&found))
			return found
		})
	}
	p.stop()
}

func newDatabase(t *testing.T) string {
	server, name := testenv.NeedPostgres(t).URL, "compat_"+strings.ToLower(rand.Text())
	admin, err := pgx.Connect(t.Context(), server)
	must(t, err)
	_, err = admin.Exec(t.Context(), "CREATE DATABASE "+name)
	must(t, err)
	t.Cleanup(func() {
		_, err := admin.Exec(context.Background(), "DROP DATABASE "+name+" WITH (FORCE)")
		must(t, errors.Join(err, admin.Close(context.Background())))
	})
	u, err := url.Parse(server)
	must(t, err)
	u.Path = name
	return u.String()
}

func (e examples) shellSidecar(t *testing.T) {
	e.sidecar(t, "--exec", filepath.Join(e.dir, "examples/sidecar/handle-order"), "done 4, delayed 2, held 1, parked 2, discarded 0")
}

func (e examples) pythonSidecar(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		testenv.Skip(t, "python3", "not installed")
	}
	port := testenv.FreePort(t)
	address := testenv.LoopbackAddress(port)
	start(t, []string{"PORT=" + strconv.Itoa(port)}, "python3", filepath.Join(e.dir, "examples/sidecar/server.py")).await("it listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	e.sidecar(t, "--http", "http://"+address+"/", "done 3, delayed 2, held 1, parked 2, discarded 1")
}

// sidecar runs the commands of the example's README.
func (e examples) sidecar(t *testing.T, flag, target, result string) {
	env := []string{"AMQP_URL=" + newVHost(t)}
	start(t, env, e.program("publish"), "orders").exits(0)
	start(t, env, e.program("holdfast"), "consume", "--queue", "orders", flag, target, "--ladder", "200ms,2s", "--hold", "1s", "--until-idle", "3s").exits(0, result)
}
