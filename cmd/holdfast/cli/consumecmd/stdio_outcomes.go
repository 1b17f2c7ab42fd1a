package consumecmd

import (
	"log/slog"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
)

// answerTests serves a package's test tool. It builds the consumers as for a start, and so refuses the same settings,
// but opens neither the broker nor the store.
func (f *consumeFlags) answerTests(r *cmdutil.Runtime, config *consumeConfig) error {
	silent := slog.New(slog.DiscardHandler) // the package reads stderr only for the reason of an exit
	queues := map[string]sidecar.TestedQueue{}
	for _, q := range config.queues {
		cfg, _, err := q.buildConsumerConfig(config.secretVariables, nil, silent)
		if err != nil {
			return cmdutil.AsUsage(err)
		}
		cfg.Grace = f.graceOrNone()
		cfg.Serve = f.serve.config(r)
		cfg.Observer = holdfast.LogObserver(silent)
		consumer, err := holdfast.NewConsumer(unopenedBroker{}, cfg)
		if err != nil {
			return cmdutil.AsUsage(err)
		}
		queues[q.givenName] = sidecar.TestedQueue{Consumer: consumer, Queue: q.programQueue}
	}
	return config.program.AnswerTests(queues)
}
