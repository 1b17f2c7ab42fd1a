package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

// ConfigFlags configure a failure store, and the brokers whose failed messages it takes. A flag overrides the file, and
// the file overrides an environment variable, because a variable such as DATABASE_URL may be set for another program.
type ConfigFlags struct {
	file    string
	Ingest  []string // --ingest: the queues whose failed messages go into the store
	webhook string

	allLocalUsers bool

	// isServe is set for the command serve. The others ignore HOLDFAST_WEBHOOK, and show no outbox.
	isServe bool
}

// AddWebhook registers --webhook. It also marks these flags as those of serve, the only command that calls it.
func (f *ConfigFlags) AddWebhook(cmd *cobra.Command) {
	f.isServe = true
	cmd.Flags().StringVar(&f.webhook, "webhook", "", "announce incidents to this `URL`, such as Slack's; default $HOLDFAST_WEBHOOK")
}

// AddFile registers --config.
func (f *ConfigFlags) AddFile(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.file, "config", "", "YAML `FILE` with the failure store, its brokers and their queues; default $HOLDFAST_CONFIG")
}

// AddAllLocalUsers registers --all-local-users, for a command that shows the console.
func (f *ConfigFlags) AddAllLocalUsers(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.allLocalUsers, "all-local-users", false, "without a sign-in, admit every user of this machine to the console; by default it admits you, and on Linux also root and the group holdfast")
}

// IsSet reports whether a flag or a variable asks for a failure store.
func (f *ConfigFlags) IsSet(r *cmdutil.Runtime) bool {
	return len(f.Ingest) > 0 || r.FlagOrEnv(f.file, cmdutil.ConfigVariables) != ""
}

// Load reads the configuration, and returns all its mistakes at once. management is the URL of RabbitMQ's management
// API, if a flag gives one. The service that Load returns has opened nothing yet.
func (f *ConfigFlags) Load(r *cmdutil.Runtime, db cmdutil.StoreFlags, management string) (*app.StoreService, error) {
	service, _, err := f.LoadWithFiles(r, db, management)
	return service, err
}

// LoadWithFiles is Load, and also returns the files that it has read, so that serve can watch them for changes. It
// returns them even with an error.
func (f *ConfigFlags) LoadWithFiles(r *cmdutil.Runtime, db cmdutil.StoreFlags, management string) (*app.StoreService, settings.Versions, error) {
	files := settings.Versions{}
	config := &app.ServeConfig{StateFolder: r.StateFolder}
	var mistakes error
	if name := r.FlagOrEnv(f.file, cmdutil.ConfigVariables); name != "" {
		text, err := files.Load(name)
		if err != nil {
			return nil, files, cmdutil.Usagef("the file in --config or HOLDFAST_CONFIG cannot be read: %w", err)
		}
		mistakes = config.Read(&settings.File{Name: name, Getenv: r.Getenv, Versions: files}, text)
		if errors.Is(mistakes, settings.ErrSyntax) { // the checks below need a file that could be parsed
			return nil, files, cmdutil.AsUsage(mistakes)
		}
	}
	config.Console.Access.AllLocalUsers = f.allLocalUsers
	webhookInFile := config.Webhook != nil
	f.addDefaultBroker(r, config)
	mistakes = errors.Join(mistakes, f.applyWebhook(r, config))
	f.chooseDatabases(r, config, db, webhookInFile)
	primary := config.PrimaryBroker() // the broker to which flags and variables apply
	primary.Management = r.FlagOrEnv(cmp.Or(management, primary.Management), cmdutil.ManagementVariables)
	for _, b := range config.Brokers {
		b.Config.Namespace = cmp.Or(b.Config.Namespace, r.Namespace)
		r.WarnAboutURL(b.Config.URL)
	}
	mistakes = errors.Join(mistakes, config.Complete())
	if mistakes != nil {
		return nil, files, cmdutil.AsUsage(mistakes)
	}

	withFile := content.WithBrokerRegistries(r.Formats.WithHeaders(config.Headers), config.Registries(primary.Config.URL))
	return &app.StoreService{Config: config, Open: r.Open, OpenStore: r.OpenStore, Files: files, Formats: withFile}, files, nil
}

// chooseDatabases sets c.Store, the failure store's database, from the flags, the file and the variables. In two cases,
// which are explained below, it does not use the database of the flags and variables for that.
func (f *ConfigFlags) chooseDatabases(r *cmdutil.Runtime, c *app.ServeConfig, db cmdutil.StoreFlags, webhookInFile bool) {
	givenDB, _ := db.Config(r) // it fails if no database is given, which is no mistake here
	isGuess := db.Guessed(r)   // at most DATABASE_URL names a database
	storeInFile := c.Store.URL != ""

	// MySQL cannot hold a failure store, but it can hold a service's outbox, which serve shows. So MySQL in the flag or
	// HOLDFAST_STORE is taken for the outbox if the file names a database for the store, or if serve only raises
	// alarms.
	ownVariable := cmdutil.StoreVariables[:1] // HOLDFAST_STORE, without DATABASE_URL
	namedForHoldfast := r.FlagOrEnv(db.URL, ownVariable) != ""
	if f.isServe && givenDB.IsMySQL() && namedForHoldfast {
		if storeInFile || c.AsksOnlyForAlarms() {
			c.Outbox = givenDB
			return
		}
	}

	// DATABASE_URL may be another program's. So a serve that only raises alarms ignores it, unless the webhook is set
	// in the file and that database could hold the store.
	if isGuess && !storeInFile && c.AsksOnlyForAlarms() {
		acceptsGuess := webhookInFile && !givenDB.IsMySQL()
		if !acceptsGuess {
			return
		}
	}
	c.Store = app.StoreConfig{
		URL: r.FlagOrEnv(cmp.Or(db.URL, c.Store.URL), cmdutil.StoreVariables), Schema: cmp.Or(db.Schema, c.Store.Schema), Prefix: cmp.Or(db.Prefix, c.Store.Prefix),
	}
}

// HasWebhook reports whether a flag or a variable asks for notifications.
func (f *ConfigFlags) HasWebhook(r *cmdutil.Runtime) bool {
	return f.isServe && r.FlagOrEnv(f.webhook, cmdutil.WebhookVariables) != ""
}

// applyWebhook puts the URL of --webhook or its variable into the configuration.
func (f *ConfigFlags) applyWebhook(r *cmdutil.Runtime, c *app.ServeConfig) error {
	fileOverridesVariable := f.webhook == "" && c.Webhook != nil
	if !f.HasWebhook(r) || fileOverridesVariable {
		return nil
	}
	if err := c.SetWebhookURL(r.FlagOrEnv(f.webhook, cmdutil.WebhookVariables)); err != nil {
		return fmt.Errorf("the webhook of --webhook or HOLDFAST_WEBHOOK %w", err)
	}
	return nil
}

// addDefaultBroker adds the broker of --broker or its variable to the configuration, with the queues of --ingest. If
// the file has a broker with the default name, it completes that one.
func (f *ConfigFlags) addDefaultBroker(r *cmdutil.Runtime, c *app.ServeConfig) {
	url := r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables)
	// Unless --ingest needs the default broker, add nothing if the file has that URL under another name, or if there is
	// no URL and the file has other brokers.
	coveredByFile := slices.ContainsFunc(c.Brokers, func(b *app.ServedBroker) bool { return url == "" || b.Config.URL == url })
	if coveredByFile && len(f.Ingest) == 0 && c.PrimaryBroker().Name != app.DefaultBroker {
		return
	}
	b := c.Broker(app.Named{Name: app.DefaultBroker, Where: "the default broker"}) // finds or adds it
	b.Config.URL = r.FlagOrEnv(cmp.Or(r.BrokerURL, b.Config.URL), cmdutil.BrokerVariables)
	for _, queue := range f.Ingest {
		b.Queues = append(b.Queues, app.Named{Name: queue, Where: app.IngestFlag})
	}
}
