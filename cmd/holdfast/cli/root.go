package cli

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/browsecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consumecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/democmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/doctorcmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/logincmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/movecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/outboxcmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/plancmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/publishcmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/searchcmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/servecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storecmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/takeovercmd"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

// Env is the environment in which [Run] runs a command.
type Env = cmdutil.Env

// Main runs the command line of this process and returns its exit code.
func Main() int { return Run(context.Background(), cmdutil.SystemEnv()) }

// Run runs one command line and returns its exit code.
func Run(ctx context.Context, env Env) int { return cmdutil.Execute(ctx, env, newRootWithDurations) }

// NewRoot builds the command tree.
func NewRoot(env Env) *cobra.Command {
	r := &cmdutil.Runtime{Printer: cmdutil.Printer{Env: env}, Version: buildVersion().Version}
	cmd := &cobra.Command{
		Use:   "holdfast",
		Short: "Takes care of messages that a consumer could not process",
		Long: "Holdfast takes care of messages that a consumer could not process. It retries them, holds them\n" +
			"through an outage, and parks those that will never work. You can inspect and replay them.\n" +
			"It never acknowledges a message before the outcome is safe.",
		SilenceUsage:               true,
		SilenceErrors:              true,
		SuggestionsMinimumDistance: 2,
	}
	flags := cmd.PersistentFlags()
	flags.StringVar(&r.BrokerURL, "broker", "", "broker `URL` ("+app.URLForms()+"); default $HOLDFAST_BROKER, else $AMQP_URL. Prefer the variable: other users can see flags")
	flags.StringVar(&r.Namespace, "namespace", app.DefaultNamespace, "prefix of the names that consumers share")
	flags.StringVarP(&r.Output, "output", "o", cmdutil.OutputText, "`FORMAT`: text, json with one object per line, or csv for a list")
	flags.BoolVarP(&r.Yes, "yes", "y", false, "answer yes to every question")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return explainFlagError(cmd, env.Args, err) })
	cmd.PersistentPreRunE = func(cmd *cobra.Command, operands []string) error { return prepareRun(r, cmd, operands, env.Args) }
	addCommands(cmd, r)
	rejectUnknownCommands(cmd, env.Args)
	addHeaderFlags(cmd)
	// Add completion only when it is needed. Cobra keeps its functions in a global map, so a tree that has them is never
	// freed, and tests build many trees.
	if asksForCompletion(env.Args) {
		addCompletion(r, cmd)
	}
	addVersionFlag(cmd, r)
	addHelp(cmd, r)
	return cmd
}

// prepareRun runs before each command. It checks the command line, and applies the environment variables that all
// commands share.
func prepareRun(r *cmdutil.Runtime, cmd *cobra.Command, operands, commandLine []string) error {
	// On some queues, each read counts towards a message's delivery limit. So let the scans of one command share a read.
	cmd.SetContext(readcost.WithSession(cmd.Context()))
	if flag := cmd.Flag("management"); flag != nil {
		r.ManagementURL = flag.Value.String()
	}
	if err := r.LoadSchemas(); err != nil {
		return cmdutil.AsUsage(err)
	}
	// These two find arguments that may contain a password. They return early, because a later error could quote them.
	if err := cmp.Or(rejectMisreadWords(cmd, commandLine), rejectMisplacedURL(cmd, operands)); err != nil {
		return err
	}
	return errors.Join(
		checkOutputFlag(cmd, r.Output),
		r.ApplyListenVariable(cmd),
		rejectEmptyValues(cmd),
		rejectZeroLimits(cmd),
		rejectFlagAsValue(cmd, commandLine),
		r.ReadURLFiles(),
		readHeaderFlags(cmd, r),
	)
}

// The help lists commands in the order in which a task needs them, and not by name. Cobra has only this global switch
// for that.
func init() { cobra.EnableCommandSorting = false }

// addCommands adds every command to root, under its heading in the help.
func addCommands(root *cobra.Command, r *cmdutil.Runtime) {
	group := func(id, title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: id, Title: title})
		for _, cmd := range commands {
			cmd.GroupID = id
			cmdutil.MarkCommandErrors(cmd)
			root.AddCommand(cmd)
		}
	}
	group("start", "Start here:",
		democmd.NewDemo(r), servecmd.NewConsole(r), doctorcmd.NewDoctor(r), consumecmd.NewConsume(r), browsecmd.NewParked(r))
	group("queue", "Inspect and fix failed messages:",
		browsecmd.NewPeek(r), browsecmd.NewShow(r), browsecmd.NewTry(r), movecmd.NewReplay(r), movecmd.NewEdit(r), movecmd.NewAnswer(r),
		movecmd.NewPark(r), movecmd.NewResume(r), movecmd.NewDiscard(r), movecmd.NewExport(r), movecmd.NewImport(r))
	group("store", "Use the failure store and the web console:",
		servecmd.NewServe(r), logincmd.NewLogin(r), logincmd.NewLogout(r), queuecmd.NewQueue(r), searchcmd.NewGroups(r), searchcmd.NewMessages(r), plancmd.NewPlan(r), storecmd.NewAudit(r), storecmd.NewErase(r), storecmd.NewStore(r))
	group("outbox", "Run an outbox or an inbox:",
		outboxcmd.NewMigrate(r), outboxcmd.NewRelay(r), outboxcmd.NewOutbox(r), outboxcmd.NewInbox(r), outboxcmd.NewSetAside(r))
	group("monitor", "Monitor and test:",
		servecmd.NewHealth(r), doctorcmd.NewRules(r), doctorcmd.NewTopology(r), doctorcmd.NewProvision(r), publishcmd.NewPublish(r), democmd.NewChaos(r))
	group("other", "Other commands:", takeovercmd.NewTakeover(r), newVersion(r))
	root.SetHelpCommandGroupID("other")
	root.SetCompletionCommandGroupID("other")
}
