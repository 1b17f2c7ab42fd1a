//go:build servers

package rabbitmq_test

import (
	"bytes"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/triage"
)

// An import keeps both as a replay does. RabbitMQ takes a user id only from that user.
func TestImportKeepsUserIDAndExpiration(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		const userHeader = broker.HeaderPrefix + "user-id"
		p := newFixture(t, r)
		p.declareWith("orders", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders.dlq"})
		p.declare("orders.dlq")
		b := p.open()
		login, err := url.Parse(r.URL)
		if err != nil {
			t.Fatal(err)
		}
		user := login.User.Username()
		for name, c := range map[string]struct {
			sent             amqp.Publishing
			exportedAs       string // the user in the export, if it is another
			property, header string
		}{
			"of_the_importing_user": {sent: amqp.Publishing{UserId: user}, property: user},
			"of_another_user":       {sent: amqp.Publishing{UserId: user}, exportedAs: "shop", header: "shop"},
			"claimed_in_a_header":   {sent: amqp.Publishing{Headers: amqp.Table{userHeader: user}}, header: user},
			"of_nobody":             {},
		} {
			for _, queue := range []string{"orders.dlq", "orders"} {
				c.sent.Expiration = "3600000"
				p.publish(defaultExchange, "orders", c.sent)
				p.reject("orders")
				p.wantDepth("orders.dlq", 1)
				line := exportAndRemove(t, b, "orders.dlq")
				if c.exportedAs != "" {
					line = bytes.Replace(line, []byte(`"user_id":"`+user+`"`), []byte(`"user_id":"`+c.exportedAs+`"`), 1)
				}
				p.wantDepth("orders.dlq", 0)
				done, err := triage.Import(t.Context(), b, bytes.NewReader(line), triage.ImportOptions{Queue: queue})
				if err != nil || done.Moved != 1 {
					t.Fatalf("%s, into %s: %+v, %v", name, queue, done, err)
				}
				m := p.get(queue)
				if header, _ := m.Headers[userHeader].(string); m.UserId != c.property || header != c.header {
					t.Errorf("%s, in %s: the user id is %q, and its header %q", name, queue, m.UserId, header)
				}
				if m.Expiration != "" || m.Headers[broker.HeaderExpiration] != "3600000" {
					t.Errorf("%s, in %s: the expiration is %q, and its header %v", name, queue, m.Expiration, m.Headers[broker.HeaderExpiration])
				}
			}
		}
	})
}

func exportAndRemove(t *testing.T, s broker.Sifter, queue string) []byte {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "export.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if done, err := triage.Export(t.Context(), s, triage.Place{Queue: queue}, triage.Bounds{}, file, true); err != nil || done.Moved != 1 {
		t.Fatalf("export: %+v, %v", done, err)
	}
	lines, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return lines
}
