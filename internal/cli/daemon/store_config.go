package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// ConfigFlags describe a failure store and its brokers. A flag counts more than the file, and
// the file more than a variable: DATABASE_URL may be set for another program.
type ConfigFlags struct {
	file    string
	Ingest  []string
	webhook string

	serves bool // other commands than serve ignore HOLDFAST_WEBHOOK, and show no outbox
}

// AddWebhook registers --webhook.
func (f *ConfigFlags) AddWebhook(cmd *cobra.Command) {
	f.serves = true
	cmd.Flags().StringVar(&f.webhook, "webhook", "", "announce incidents to this `URL`, such as Slack's; default $HOLDFAST_WEBHOOK")
}

// AddFile registers --config.
func (f *ConfigFlags) AddFile(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.file, "config", "", "YAML `FILE` with the failure store, its brokers and their queues; default $HOLDFAST_CONFIG")
}

// IsSet reports whether a flag or a variable asks for a failure store.
func (f *ConfigFlags) IsSet(r *cmdutil.Runtime) bool {
	return len(f.Ingest) > 0 || r.FlagOrEnv(f.file, cmdutil.ConfigVariables) != ""
}

// Load reads the configuration, and returns all its mistakes. It opens nothing.
func (f *ConfigFlags) Load(r *cmdutil.Runtime, db cmdutil.StoreFlags, management string) (*app.StoreService, error) {
	k, _, err := f.LoadWithFiles(r, db, management)
	return k, err
}

// LoadWithFiles is Load, and also returns the files that it has read, even with an error.
func (f *ConfigFlags) LoadWithFiles(r *cmdutil.Runtime, db cmdutil.StoreFlags, management string) (*app.StoreService, settings.Versions, error) {
	files := settings.Versions{}
	c := &app.ServeConfig{}
	var mistakes error
	if name := r.FlagOrEnv(f.file, cmdutil.ConfigVariables); name != "" {
		text, err := files.Load(name)
		if err != nil {
			return nil, files, cmdutil.Usagef("the file in --config or HOLDFAST_CONFIG cannot be read: %w", err)
		}
		mistakes = c.Read(&settings.File{Name: name, Getenv: r.Getenv, Versions: files}, text)
		if errors.Is(mistakes, settings.ErrSyntax) {
			return nil, files, cmdutil.AsUsage(mistakes)
		}
	}
	hasOwnWebhook := c.Webhook != nil
	f.addDefaultBroker(r, c)
	mistakes = errors.Join(mistakes, f.addWebhook(r, c))
	f.chooseDatabases(r, c, db, hasOwnWebhook)
	watched := c.Watched()
	watched.Management = r.FlagOrEnv(cmp.Or(management, watched.Management), cmdutil.ManagementVariables)
	for _, b := range c.Brokers {
		b.Config.Namespace = cmp.Or(b.Config.Namespace, r.Namespace)
		r.WarnAboutURL(b.Config.URL)
	}
	mistakes = errors.Join(mistakes, c.Complete())
	if mistakes != nil {
		return nil, files, cmdutil.AsUsage(mistakes)
	}
	content.UseBrokerRegistries(c.Registries(watched.Config.URL))
	return &app.StoreService{Config: c, Open: r.Open, OpenStore: r.OpenStore, Files: files, ForgetHeaders: dlqformat.Use(c.Headers)}, files, nil
}

// chooseDatabases completes the file's store with the flags and the variables.
func (f *ConfigFlags) chooseDatabases(r *cmdutil.Runtime, c *app.ServeConfig, db cmdutil.StoreFlags, hasOwnWebhook bool) {
	given, _ := db.Config(r) // there may be none
	guessed := db.Guessed(r)
	inFile := c.Store.URL != ""
	if f.serves && given.IsMySQL() && r.FlagOrEnv(db.URL, cmdutil.StoreVariables[:1]) != "" && (inFile || c.OnlyWatches()) {
		c.Outbox = given
		return
	}
	if guessed && !inFile && c.OnlyWatches() && (!hasOwnWebhook || given.IsMySQL()) {
		return // DATABASE_URL may be another program's
	}
	c.Store = app.StoreConfig{
		URL: r.FlagOrEnv(cmp.Or(db.URL, c.Store.URL), cmdutil.StoreVariables), Schema: cmp.Or(db.Schema, c.Store.Schema), Prefix: cmp.Or(db.Prefix, c.Store.Prefix),
	}
}

// HasWebhook reports whether a flag or a variable asks for notifications.
func (f *ConfigFlags) HasWebhook(r *cmdutil.Runtime) bool {
	return f.serves && r.FlagOrEnv(f.webhook, cmdutil.WebhookVariables) != ""
}

func (f *ConfigFlags) addWebhook(r *cmdutil.Runtime, c *app.ServeConfig) error {
	if !f.HasWebhook(r) || f.webhook == "" && c.Webhook != nil {
		return nil
	}
	if err := c.SetWebhookURL(r.FlagOrEnv(f.webhook, cmdutil.WebhookVariables)); err != nil {
		return fmt.Errorf("the webhook of --webhook or HOLDFAST_WEBHOOK %w", err)
	}
	return nil
}

func (f *ConfigFlags) addDefaultBroker(r *cmdutil.Runtime, c *app.ServeConfig) {
	url := r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables)
	// The file may have given the broker of the variable another name.
	named := slices.ContainsFunc(c.Brokers, func(b *app.ServedBroker) bool { return url == "" || b.Config.URL == url })
	if named && len(f.Ingest) == 0 && c.Watched().Name != app.DefaultBroker {
		return
	}
	b := c.Broker(app.Named{Name: app.DefaultBroker, Where: "the default broker"})
	b.Config.URL = r.FlagOrEnv(cmp.Or(r.BrokerURL, b.Config.URL), cmdutil.BrokerVariables)
	for _, queue := range f.Ingest {
		b.Queues = append(b.Queues, app.Named{Name: queue, Where: app.IngestFlag})
	}
}
