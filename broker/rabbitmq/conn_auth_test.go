package rabbitmq

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestCopy_of_a_former_user_keeps_the_name_in_a_header(t *testing.T) {
	m := amqp.Publishing{UserId: "old"}
	if got := asUser(m, "next"); got.UserId != "" || got.Headers[headerUserID] != "old" {
		t.Errorf("%+v", got)
	}
	if got := asUser(m, "old"); got.UserId != "old" {
		t.Errorf("%+v", got)
	}
}
