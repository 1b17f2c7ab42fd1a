package doctorcmd

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

// sourceFlags name the sources that the doctor checks.
type sourceFlags struct {
	management cmdutil.ManagementFlags
	store      cmdutil.StoreFlags
	prometheus string
	manifests  []string
	observe    time.Duration
	timeout    time.Duration

	// These describe the service whose login and permissions the doctor checks with --queue.
	queues       []string
	backoff      string
	shared       bool
	passwordFile string
	passwordEnv  string
}

func (f *sourceFlags) add(cmd *cobra.Command) {
	f.management.Add(cmd)
	f.store.Add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.prometheus, "prometheus", "", "also check the Prometheus at this `URL`; default $HOLDFAST_PROMETHEUS")
	flags.StringSliceVar(&f.manifests, "manifest", nil, "also check the manifest of a service in `FILE` (repeatable); see holdfast topology")
	flags.DurationVar(&f.observe, "observe", app.DefaultObserve, "how long to watch the queues, to see which are stuck or growing; 0 polls once")
	cmdutil.AddTimeout(cmd, &f.timeout)
	flags.StringArrayVar(&f.queues, "queue", nil, "a queue that your service consumes (repeatable). On RabbitMQ this also checks the login and permissions in the broker's URL; on other brokers it names the queue to check; default on JetStream and Kafka: all")
	flags.StringVar(&f.backoff, "backoff", "", "with --queue: the service's backoff schedule, or none; default "+cmdutil.FormatBackoff(holdfast.Policy{Ladder: defaults.Backoff()}))
	flags.BoolVar(&f.shared, "shared", false, "with --queue: the service parks into the queue that all consumers share, <namespace>.parked")
	flags.StringVar(&f.passwordFile, "password-file", "", "`FILE` with a second copy of the service's password, alone or in an AMQP URL; the doctor compares it with the one in the broker's URL, and prints neither")
	flags.StringVar(&f.passwordEnv, "password-env", "", "like --password-file, but read the environment variable `NAME`")
	cmd.MarkFlagsMutuallyExclusive("password-file", "password-env")
}

// config checks the flags, and returns the sources that they and the environment name.
func (f *sourceFlags) config(r *cmdutil.Runtime) (app.GatherConfig, error) {
	c := app.GatherConfig{
		Manifests: f.manifests, Observe: f.observe, Timeout: f.timeout, OldestAges: true, Discover: true, Open: r.Open, OpenStore: r.OpenStore,
		Prometheus: r.FlagOrEnv(f.prometheus, cmdutil.PrometheusVariables),
	}
	if f.observe < 0 {
		return c, cmdutil.Usagef("--observe must be the time between two polls, not %v", f.observe)
	}
	if f.timeout <= 0 {
		return c, cmdutil.Usagef("--timeout must be the time for one poll, not %v", f.timeout)
	}
	// BrokerConfig and store.Config fail if there is no URL. That is no mistake here, because each source is optional.
	c.Broker, _ = r.BrokerConfig(f.shared)
	c.Broker.Namespace = r.Namespace // set these two even if BrokerConfig has failed
	c.Broker.SharedParked = f.shared
	c.Broker.MustExist = true // do not create an embedded broker in a mistyped folder
	c.Store, _ = f.store.Config(r)
	c.StoreOptional = f.store.Guessed(r) // DATABASE_URL may be meant for another program
	var err error
	if c.Management, c.VHost, err = f.management.Address(r, c.Broker.URL); err != nil {
		return c, err
	}
	c.Service, err = f.service(r)
	return c, err
}

// service describes the user's service to the doctor. The result's Stored reads the second copy of that service's
// password, if a flag names one.
func (f *sourceFlags) service(r *cmdutil.Runtime) (app.ServiceConfig, error) {
	s := app.ServiceConfig{Queues: f.queues}
	if slices.Contains(f.queues, "") {
		return s, cmdutil.Usagef("--queue must not be empty")
	}
	var err error
	const forRequests = false
	if s.Rungs, err = cmdutil.ParseBackoff(f.backoff, forRequests); err != nil { // Rungs are the delays between attempts
		return s, err
	}
	switch {
	case f.passwordFile != "":
		s.Stored = func() (string, error) {
			content, err := settings.Load(f.passwordFile)
			if err != nil {
				return "", fmt.Errorf("the file in --password-file cannot be read: %w", err)
			}
			return string(content), nil
		}
	case f.passwordEnv != "":
		s.Stored = func() (string, error) {
			if value := r.Getenv(f.passwordEnv); value != "" {
				return value, nil
			}
			return "", errors.New("the variable that --password-env names is not set") // the name may be the password, given by mistake
		}
	}
	if s.Stored != nil { // read it once now, so that a wrong name is a usage error
		if _, err := s.Stored(); err != nil {
			return s, cmdutil.AsUsage(err)
		}
	}
	return s, nil
}
