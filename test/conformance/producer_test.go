package conformance

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/test/conformance/memory"
	"github.com/holdfast-mq/holdfast/test/producertest"
	"github.com/holdfast-mq/holdfast/test/producertest/program"
)

func TestProducerOnJetStream(t *testing.T) {
	producertest.Run(t, jetEnv("JetStream embedded", newJetFixture(t, startEmbedded(t))))
}

func TestProgramOnJetStream(t *testing.T) {
	program.Run(t, jetEnv("JetStream embedded", newJetFixture(t, startEmbedded(t))), true)
}

func TestProgramInMemory(t *testing.T) {
	env := memory.Env("membroker", membroker.New(), memory.Capabilities())
	env.PublishKeyed = nil // it has no key of its own
	program.Run(t, env, true)
}
