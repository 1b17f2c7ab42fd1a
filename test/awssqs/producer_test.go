package awssqs

import (
	"testing"

	"github.com/holdfast-mq/holdfast/test/producertest"
)

func TestProducer(t *testing.T) {
	t.Parallel()
	for name, fifo := range map[string]bool{"standard": false, "fifo": true} {
		t.Run(name, func(t *testing.T) { producertest.Run(t, env(name, newTestEnv(t, kumoURL(t), fifo))) })
	}
}
