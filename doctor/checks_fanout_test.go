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
