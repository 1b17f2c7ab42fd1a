package democmd

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/servecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/chaos"
)

const chaosHelp = `Chaos creates a queue on your RabbitMQ, JetStream or Kafka, and starts two consumers. It kills them, breaks
their connections and deletes their parked queue while they work. Then it looks for every message by
its id, and prints one JSON object. Exit code 0 means that nothing is lost or unexplained.

It touches only what it has created, and removes that at the end, also after Ctrl-C. After a second Ctrl-C
or kill -9, delete the queues NAMESPACE.chaos-* and the folders holdfast-chaos-* yourself. It sends up to
200 small messages a second, and parks some, so your alerts may fire. If one of your policies moves a
message to your dead-letter exchange, that message counts as lost, and you must remove it.

With embedded:DIR, it runs a broker of its own in a new folder inside DIR, and kills that, too.

Faults come one at a time, and the default minute is often too short for all of them:

  kill, kill-serve  consumers or serve get SIGKILL
  deploy            each consumer must stop gracefully
  crash             a message kills each process that runs it
  hang              a handler ignores its timeout
  oversize          a failing message has no room for its failure headers
  cut               connections are closed, in a proxy inside this command
  silence, drop     connections carry nothing for a while, or lose bytes
  delete-parked     the parked queue is deleted, after its messages were counted
  fill-parked       the broker refuses parked copies for a few seconds

A fault that affects other users of the broker happens only if you give a command for it. The command must
cause the fault, undo it, and then exit with 0. It has no time limit, and its output is discarded. It gets
HOLDFAST_CHAOS_NAME and HOLDFAST_CHAOS_QUEUE, and on Kafka the node's id in HOLDFAST_CHAOS_NODE.

Repeated messages do not fail the run. These counts do, and each comes with examples:

  lost        missing after --patience
  wrong_fate  parked although innocent, too early, or for the wrong reason
  unmarked    ran twice without being marked as redelivered
  overtaken   succeeded after a later message of their key`

// NewChaos returns the command holdfast chaos.
func NewChaos(r *cmdutil.Runtime) *cobra.Command {
	var cfg chaos.Config
	var faultCommands []string
	cmd := &cobra.Command{
		Use:   "chaos",
		Short: "Cause faults on queues of its own on your broker, and account for every message",
		Long:  chaosHelp,
		Example: "  holdfast chaos --broker embedded:/tmp/chaos\n  holdfast chaos --seed 7 --duration 10m --serve\n" +
			"  holdfast chaos --faults 100 --command 'restart-broker=docker restart rabbit'",
		Args: cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("seed") {
				cfg.Seed = uint64(rand.Uint32())
			}
			if cmd.Flags().Changed("faults") && !cmd.Flags().Changed("duration") {
				cfg.Duration = 0 // no limit
			}
			cfg.Commands = map[string]string{}
			for _, given := range faultCommands {
				name, line, _ := strings.Cut(given, "=")
				cfg.Commands[name] = line
			}
			return runChaos(cmd.Context(), r, cfg)
		},
	}
	flags := cmd.Flags()
	flags.Uint64Var(&cfg.Seed, "seed", 0, "choose the faults and the messages by this `NUMBER`; default a random one")
	flags.DurationVar(&cfg.Duration, "duration", time.Minute, "begin no fault after this time; with --faults, there is no limit unless you set one")
	flags.IntVar(&cfg.Faults, "faults", 0, "stop after `N` faults")
	flags.StringSliceVar(&cfg.Only, "only", nil, "cause only these `FAULTS`: "+strings.Join(chaos.Names(), ", "))
	flags.StringArrayVar(&faultCommands, "command", nil, "cause a fault by a shell command, as `FAULT=COMMAND` (repeatable): "+strings.Join(chaos.CommandFaults(), ", "))
	flags.BoolVar(&cfg.Serve, "serve", false, "also run and kill holdfast serve, on a temporary store, and replay parked messages by plans")
	flags.BoolVar(&cfg.BlockedKeys, "blocked-keys", false, "on Kafka, keep 6,000 keys blocked during the faults, which is more than the commits can list; it adds a few minutes")
	flags.IntVar(&cfg.Replicas, "replicas", 1, "on JetStream, give the streams `N` replicas: 1 to 5; on Kafka, 1 means the cluster's default")
	flags.DurationVar(&cfg.Patience, "patience", 4*time.Minute, "count a missing message as lost when nothing has happened for this long")
	cmd.AddCommand(
		asChildProcess(r, newChildCommand(r, "consumer", chaos.Consume)),
		asChildProcess(r, newChildCommand(r, "broker", chaos.Embed)),
		asChildProcess(r, servecmd.NewServe(r)),
	)
	return cmd
}

func runChaos(ctx context.Context, r *cmdutil.Runtime, cfg chaos.Config) error {
	const sharedParked = false
	brokerConfig, err := r.BrokerConfig(sharedParked)
	if err != nil {
		return err
	}
	if cfg.Program, err = os.Executable(); err != nil {
		return err
	}
	cfg.URL = brokerConfig.URL
	cfg.Namespace = brokerConfig.Namespace
	// The child processes inherit no variable that may have a password or a key that Holdfast uses.
	cfg.Environ = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return cmdutil.IsSecretVariable(name)
	})
	cfg.Logf = func(format string, args ...any) { fmt.Fprintf(r.Stderr, "holdfast: "+format+"\n", args...) }
	stopCatching := cmdutil.CatchSIGPIPE() // a closed pipe must not kill this process before it has removed its queues
	defer stopCatching()
	report, err := chaos.Run(ctx, cfg)
	if err != nil {
		return err
	}
	if err := r.EmitJSON(report); err != nil {
		return err
	}
	if report.OK {
		return nil
	}
	return cmdutil.Incomplete(strings.Join(report.Problems, "\n"))
}

// newChildCommand returns a subcommand that calls run, which takes its settings from the environment.
func newChildCommand(r *cmdutil.Runtime, name string, run func(ctx context.Context, getenv func(string) string, out io.Writer) error) *cobra.Command {
	return &cobra.Command{
		Use: name, Args: cmdutil.NoArgs,
		// This uses os.Stdout, because after a stop signal r.Stdout no longer waits until a line is written.
		RunE: func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), r.Getenv, os.Stdout) },
	}
}

// asChildProcess turns cmd into a hidden subcommand, which chaos runs as a child process. The child stops when its
// stdin is closed.
func asChildProcess(r *cmdutil.Runtime, cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.Hidden = true
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, stop := context.WithCancel(cmd.Context())
		defer stop()
		go func() {
			_, _ = io.Copy(io.Discard, r.Stdin)
			stop()
		}()
		cmd.SetContext(ctx)
		return run(cmd, args)
	}
	return cmd
}
