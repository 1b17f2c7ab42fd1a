package cmdutil

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// AddAcceptRisk registers --accept-risk.
func AddAcceptRisk(cmd *cobra.Command, codes *[]string) {
	cmd.Flags().StringSliceVar(codes, "accept-risk", nil, "go ahead despite the risk with this `CODE`, which a refusal names (repeatable); --yes does not")
}

// NewChecker completes c for a command that has its own rules, or needs none. accepted are the values of --accept-risk.
func (r *Runtime) NewChecker(c moves.Config, accepted []string) (*moves.Checker, error) {
	codes, err := queues.ParseCodes(accepted)
	if err != nil {
		return nil, Usagef("--accept-risk: %w", err)
	}
	c.Move.Accepted = codes
	c.Yes = r.Yes || r.StdinTerminal
	c.Warn = r.warnOfRisk
	return moves.New(c), nil
}

// NewCopyChecker is NewChecker for copies on the command's broker.
func (r *Runtime) NewCopyChecker(b app.Broker, api *ManagementFlags, c moves.Config, accepted []string) (checker *moves.Checker, err error) {
	c.Driver = b
	c.Rules = r.QueueRules(b, api)
	if c.Secrets, err = r.secrets(b); err != nil {
		return nil, Usagef("sensitive_keys in HOLDFAST_CONFIG cannot be used: %w", err)
	}
	return r.NewChecker(c, accepted)
}

// WithUnsettled adds to b what RabbitMQ's management API says of unacknowledged and retrying messages.
func (r *Runtime) WithUnsettled(b app.Broker, api *ManagementFlags) broker.Sifter {
	if app.VHostOf(r.FlagOrEnv(r.BrokerURL, BrokerVariables)) == "" || r.RabbitMQRules == nil {
		return b
	}
	return unsettledReporter{b, r.QueueRules(b, api)}
}

type unsettledReporter struct {
	app.Broker
	rules queues.RulesFunc
}

func (u unsettledReporter) Unsettled(ctx context.Context, queue string) bool {
	return u.rules(ctx, queue).Unsettled
}

func (u unsettledReporter) OwnRetries(ctx context.Context, queue string) time.Duration {
	return u.rules(ctx, queue).OwnRetries
}

// QueueRules looks up the rules of the command's broker that its driver cannot see.
func (r *Runtime) QueueRules(b app.Broker, f *ManagementFlags) queues.RulesFunc {
	at := r.FlagOrEnv(r.BrokerURL, BrokerVariables)
	if app.VHostOf(at) == "" {
		return func(ctx context.Context, queue string) queues.Rules {
			// A survey is slow, and its limits can only refuse a move to a queue without consumers.
			if d, err := broker.DescribeQueue(ctx, b, queue); err != nil || d.Blind || d.Consumers > 0 {
				return queues.Rules{}
			}
			return app.SurveyRules(b)(ctx, queue)
		}
	}
	if r.RabbitMQRules == nil {
		return nil
	}
	api := app.ManagementAPI{Timeout: GuessedAPITimeout}
	if r.FlagOrEnv(f.URL, ManagementVariables) != "" {
		api = app.ManagementAPI{Timeout: ConfiguredAPITimeout, Named: true}
	}
	var err error
	if api.URL, api.VHost, err = f.Address(r, at); err != nil {
		return func(context.Context, string) queues.Rules {
			return queues.Rules{Unknown: err.Error(), Required: api.Named, Unsettled: true}
		}
	}
	return r.RabbitMQRules(b, api)
}

func (r *Runtime) secrets(b app.Broker) (sensitive.Rule, error) {
	file := &settings.File{Name: r.FlagOrEnv("", ConfigVariables), Getenv: r.Getenv}
	if file.Name == "" {
		return sensitive.Rule{}, nil
	}
	if info, err := os.Stat(file.Name); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		r.Warnf("HOLDFAST_CONFIG names no regular file, so no sensitive_keys apply")
		return sensitive.Rule{}, nil
	}
	content, err := settings.Load(file.Name)
	if err != nil {
		return sensitive.Rule{}, err
	}
	return app.SensitiveKeysIn(file, content, b)
}

func (r *Runtime) warnOfRisk(risk queues.Risk) {
	switch {
	case risk.Level == queues.Refuse:
		r.Warnf("this is refused: %s", WordRefusals(risk.String()))
	case risk.Code == queues.OtherNamespace:
		r.Warnf("%s: then give --namespace %s", risk.Text(), textfmt.ShellWord(risk.Names[0]))
	default:
		r.Warnf("%s", risk.Text())
	}
}

// refusalAdvice names the flag that overrides a refusal.
func refusalAdvice(risk queues.Risk) string {
	const stay = "the messages stay where they are"
	switch {
	case risk.Level == queues.Ask:
		return stay + ": to go ahead, add --yes"
	case risk.Code.Acceptable():
		return stay + ": to go ahead all the same, add --accept-risk " + string(risk.Code)
	}
	return stay
}

var waysOn = map[queues.Code]string{
	queues.Malformed:       "Once that is fixed, replay it with --malformed",
	queues.UnknownQueue:    "Choose its queue with --to-queue",
	queues.UnprovenOrigin:  "If you have checked its origin, add --accept-origin",
	queues.RetryPermission: "Grant that, and replay with --retry-permitted",
	queues.Expired:         "See --expiration",
	queues.UnclearPayload: "Name the message with --payload-field body.FIELD (headers.payload for serve), which may end in :text or :base64, " +
		"or send it whole with --payload-field body",
}

// WordRefusals names a flag in the place of the code of each refusal in text.
func WordRefusals(text string) string {
	return queues.Reword(text, func(code queues.Code) string {
		if code.Acceptable() {
			return "To go ahead all the same, add --accept-risk " + string(code)
		}
		return waysOn[code]
	})
}
