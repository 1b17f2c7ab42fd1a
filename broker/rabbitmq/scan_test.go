package rabbitmq

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestScanClosedError_says_that_a_timeout_undoes_removals(t *testing.T) {
	t.Parallel()
	for said, want := range map[*amqp.Error]bool{
		{Reason: "PRECONDITION_FAILED - delivery acknowledgement on channel 18 timed out"}: true,

		{Reason: "NOT_FOUND"}: false,
		nil:                   false,
	} {
		if err := scanClosedError("q", said); strings.Contains(err.Error(), "in both places") != want {
			t.Error(err)
		}
	}
}
