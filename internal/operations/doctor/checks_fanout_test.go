package doctor

import (
	"strings"
	"testing"
)

func TestAFanoutThatCopiesDeadLettersIsNamedOnce(t *testing.T) {
	for keys, want := range map[string]int{"pay,mail,ship": 1, ",,": 3, ",#,dead": 3} {
		f := healthyFacts()
		dlx(f.RabbitMQ, nil)
		exchange(f.RabbitMQ, "dlx", "fanout", nil)
		for i, name := range []string{"pay.dlq", "mail.dlq", "ship.dlq"} {
			bind(f.RabbitMQ, "dlx", name, strings.Split(keys, ",")[i])
			queue(f.RabbitMQ, name, nil).Messages = 1
		}
		found := checkOf("HF027").run(f)
		if len(found) != want || (found[0].Subject == `exchange "dlx"`) != (want == 1) {
			t.Errorf("with the keys %q: %+v", keys, found)
		}
	}
}

func TestAFanoutsRemedyNamesItsVirtualHost(t *testing.T) {
	f := healthyFacts()
	dlx(f.RabbitMQ, nil)
	exchange(f.RabbitMQ, "dlx", "fanout", nil)
	for _, name := range []string{"pay.dlq", "mail.dlq"} {
		bind(f.RabbitMQ, "dlx", name, name)
		queue(f.RabbitMQ, name, nil).Messages = 1
	}
	queue(f.RabbitMQ, "other", nil).VHost = "tenant"
	found := checkOf("HF027").run(f)
	if len(found) != 1 || !strings.Contains(found[0].Remedy[0], "for this virtual host") {
		t.Errorf("%+v", found)
	}
}
