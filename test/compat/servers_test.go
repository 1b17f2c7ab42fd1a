package compat

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const natsQueue = "ORDERS/billing"

var (
	routePattern    = regexp.MustCompile(`^(GET|POST|PUT|PATCH|DELETE) /\S*$`)
	pathParameter   = regexp.MustCompile(`\{\w+\}`)
	handlerVariable = regexp.MustCompile(`(?m)^HOLDFAST_\w+`)
)

// addServers runs the commands that listen. They share route names, so the code alone does not say who serves which.
func (tr *tree) addServers(t *testing.T, f facts) {
	routes := tr.constants(routePattern)
	for _, route := range routes {
		f["route "+pathParameter.ReplaceAllString(route, "{}")] = ""
	}
	env := []string{"HOLDFAST_BROKER=" + natsWith(t, "{}"), "HOLDFAST_STORE=sqlite:" + filepath.Join(t.TempDir(), "store.db")}
	start(t, env, tr.binary, "migrate").exits(0)
	listen := func(args ...string) (*process, string) {
		address := testenv.FreeAddress(t)
		p, url := start(t, env, tr.binary, append(args, address)...), "http://"+address
		p.await("it is healthy", func() bool { return status(url+"/health") == http.StatusOK })
		for _, route := range routes {
			if path, ok := strings.CutPrefix(route, "GET "); ok && !strings.Contains(path, "{") && status(url+path) != http.StatusNotFound {
				f["route of "+args[0]+" "+route] = ""
			}
		}
		return p, url
	}

	relay, _ := listen("relay", "--health-addr")
	relay.stop()

	consume, _ := listen("consume", "--queue", natsQueue, "--exec", "env > variables", "--health-addr")
	consume.await("the handler has run", func() bool {
		_, err := os.Stat(filepath.Join(consume.cmd.Dir, "variables"))
		return err == nil
	})
	consume.stop()
	for _, name := range handlerVariable.FindAllString(read(t, consume.cmd.Dir, "variables"), -1) {
		f["variable for a handler "+name] = ""
	}

	if f.has("flag holdfast serve --ingest") {
		serve, url := listen("serve", "--ingest", natsQueue, "--listen")
		addOpenAPI(t, f, url+"/api/v1/openapi.json")
		serve.stop()
	}
}

// status treats no answer like a missing page.
func status(url string) int {
	resp, err := http.Get(url)
	if err != nil {
		return http.StatusNotFound
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// natsWith returns the URL of a new server that has these messages in natsQueue.
func natsWith(t *testing.T, bodies ...string) string {
	program, err := testenv.BuildTool("github.com/nats-io/nats-server/v2")
	must(t, err)
	port := testenv.FreePort(t)
	server := start(t, nil, program, "--addr", "127.0.0.1", "--port", strconv.Itoa(port), "--jetstream", "--store_dir", ".")
	server.await("it is ready", func() bool { return strings.Contains(server.output(), "Server is ready") })
	url := "nats://" + testenv.LoopbackAddress(port)
	conn, err := nats.Connect(url, nats.Timeout(patience))
	must(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(patience))
	must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	must(t, err)
	_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy})
	must(t, err)
	header := nats.Header{
		"tenant": {"acme"}, "Correlation-Id": {"1"}, "Reply-To": {"answers"}, "Type": {"order"}, "App-Id": {"shop"},
		"Content-Type": {"application/json"}, "Content-Encoding": {"identity"}, "Timestamp": {"2026-12-01T10:00:00Z"},
	}
	for _, body := range bodies {
		_, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "orders.new", Data: []byte(body), Header: header}, jetstream.WithMsgID(body))
		must(t, err)
	}
	return url
}
