package consumecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
)

// serveFlags name the holdfast serve to which the consumers report their state. Its answers tell them whether an
// operator has paused their queue.
type serveFlags struct {
	url      string
	required bool
}

func (f *serveFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.url, "serve", "", "report to the console at this `URL`, where people can then pause the queue; default $HOLDFAST_SERVE_URL. The token is $HOLDFAST_SERVE_TOKEN")
	flags.BoolVar(&f.required, "serve-required", false, "start paused and not ready until serve has answered, so that no pause is missed while it is down")
}

func (f *serveFlags) config(r *cmdutil.Runtime) holdfast.ServeConfig {
	return holdfast.ServeConfig{URL: r.FlagOrEnv(f.url, cmdutil.Variables{"HOLDFAST_SERVE_URL"}), Token: r.Getenv("HOLDFAST_SERVE_TOKEN"), Required: f.required}
}

// checkServe is the part of --check that asks serve about each queue. A malformed URL or a wrong token is an error.
// Other failures are only warnings unless serve is required, because serve may be down for a moment, or discover the
// queue only after its consumer's first start.
func checkServe(ctx context.Context, r *cmdutil.Runtime, b app.Broker, serve holdfast.ServeConfig, queues []*queueFlags) (problems error) {
	if serve.URL == "" {
		return nil
	}
	client, err := report.NewClient(serve.URL, serve.Token)
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, q := range queues {
		answer, err := client.Check(ctx, broker.QueueName(ctx, b, q.name), q.brokerID)
		if answer.PauseOnly {
			r.Warnf("%s: %s", q.name, report.PauseOnlyWarning)
		}
		switch {
		case errors.Is(err, report.ErrUnknownToken):
			return fmt.Errorf("%w: set HOLDFAST_SERVE_TOKEN to one with the role reporter", err)
		case errors.Is(err, report.ErrNotAdmitted):
			problems = errors.Join(problems, fmt.Errorf("the consumer of %s cannot report to serve: %w", q.name, err))
		case err != nil && serve.Required:
			problems = errors.Join(problems, fmt.Errorf("the consumer of %s would take no messages, because it cannot report to serve: %w", q.name, err))
		case err != nil:
			r.Warnf("the consumer of %s would miss a pause, because it cannot report to serve: %v", q.name, err)
		case answer.Paused:
			r.Warnf("an operator has paused %s, so its consumer would start paused", q.name)
		case !answer.PauseOnly:
			r.Notef("serve takes the reports of %s", q.name)
		}
	}
	return problems
}
