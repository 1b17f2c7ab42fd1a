package conformance

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/test/conformance/memory"
	"github.com/holdfast-mq/holdfast/test/producertest"
)

func TestProducerOnJetStream(t *testing.T) {
	producertest.Run(t, jetEnv("JetStream embedded", newJetFixture(t, startEmbedded(t))))
}

func TestProgramOnJetStream(t *testing.T) {
	producertest.RunProgram(t, jetEnv("JetStream embedded", newJetFixture(t, startEmbedded(t))), true)
}

func TestProgramInMemory(t *testing.T) {
	env := memory.Env("membroker", membroker.New(), memory.Capabilities())
	env.PublishKeyed = nil // it has no key of its own
	producertest.RunProgram(t, env, true)
}
