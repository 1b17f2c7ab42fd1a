package cli

import (
	"cmp"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/settings"
)

// keeperFlags describe a failure store and its brokers. A flag counts more than the file, and
// the file more than a variable: DATABASE_URL may be set for another program.
type keeperFlags struct {
	file   string
	ingest []string
}

func (f *keeperFlags) addFile(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.file, "config", "", "YAML `FILE` with the failure store, its brokers and their queues; default $HOLDFAST_CONFIG")
}

func (f *keeperFlags) given(r *root) bool {
	return len(f.ingest) > 0 || r.urlFrom(f.file, configVariables) != ""
}

// keeper reads the configuration, and returns all its mistakes. It opens nothing.
func (f *keeperFlags) keeper(r *root, db storeFlags, management string) (*app.Keeper, error) {
	c := &app.ServeConfig{}
	var mistakes error
	if name := r.urlFrom(f.file, configVariables); name != "" {
		content, err := settings.Load(name)
		if err != nil {
			return nil, usagef("the file in --config or HOLDFAST_CONFIG cannot be read: %w", err)
		}
		if mistakes = c.Read(&settings.File{Name: name, Getenv: r.Getenv}, content); errors.Is(mistakes, settings.ErrSyntax) {
			return nil, asUsage(mistakes)
		}
	}
	c.Store = app.StoreConfig{
		URL: r.urlFrom(cmp.Or(db.url, c.Store.URL), storeVariables), Schema: cmp.Or(db.schema, c.Store.Schema), Prefix: cmp.Or(db.prefix, c.Store.Prefix),
	}
	f.addDefaultBroker(r, c)
	watched := c.Watched()
	watched.Management = r.urlFrom(cmp.Or(management, watched.Management), managementVariables)
	for _, b := range c.Brokers {
		b.Config.Namespace = cmp.Or(b.Config.Namespace, r.namespace)
	}
	if mistakes = errors.Join(mistakes, c.Complete()); mistakes != nil {
		return nil, asUsage(mistakes)
	}
	return &app.Keeper{Config: c, Open: r.Open, OpenStore: r.OpenStore}, nil
}

func (f *keeperFlags) addDefaultBroker(r *root, c *app.ServeConfig) {
	url := r.urlFrom(r.url, brokerVariables)
	// The file may have given the broker of the variable another name.
	named := slices.ContainsFunc(c.Brokers, func(b *app.ServedBroker) bool { return url == "" || b.Config.URL == url })
	if named && len(f.ingest) == 0 && c.Watched().Name != app.DefaultBroker {
		return
	}
	b := c.Broker(app.Named{Name: app.DefaultBroker, Where: "the default broker"})
	b.Config.URL = r.urlFrom(cmp.Or(r.url, b.Config.URL), brokerVariables)
	for _, queue := range f.ingest {
		b.Queues = append(b.Queues, app.Named{Name: queue, Where: "--ingest"})
	}
}
