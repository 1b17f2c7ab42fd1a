package cmdutil

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/app"
)

// ManagementFlags say where RabbitMQ's management API is, and how much of it is
// looked at.
type ManagementFlags struct {
	URL       string
	AllVHosts bool
}

// Add puts the flags on cmd and on all below it.
func (f *ManagementFlags) Add(cmd *cobra.Command) {
	f.AddURL(cmd)
	cmd.PersistentFlags().BoolVar(&f.AllVHosts, "all-vhosts", false, "look at every virtual host that the user may see, not just the one in the broker's URL")
}

// AddURL is for what looks at one virtual host.
func (f *ManagementFlags) AddURL(cmd *cobra.Command) {
	cmd.PersistentFlags().StringVar(&f.URL, "management", "", "`URL` of RabbitMQ's management API, such as http://host:15672; default $HOLDFAST_MANAGEMENT, else the broker's host at port 15672 (15671 for amqps). Prefer the variable: other users can see flags. The user needs the tag monitoring; if the URL has no user, the broker's is used")
}

// Address is where the API of the broker at brokerURL is, with the credentials;
// vhost is the virtual host to look at, and empty for all. The address is empty
// where none is given and the broker is not RabbitMQ. An error is of class
// [broker.ErrConfig]: it is told before anything is asked.
func (f *ManagementFlags) Address(r *Runtime, brokerURL string) (url, vhost string, err error) {
	if url, err = app.ManagementURL(r.FlagOrEnv(f.URL, ManagementVariables), brokerURL); err != nil {
		return "", "", err
	}
	if url != "" {
		if _, err = management.New(management.Config{URL: url}); err != nil {
			return "", "", err
		}
	}
	if f.AllVHosts {
		return url, "", nil
	}
	return url, app.VHostOf(brokerURL), nil
}

func (f *ManagementFlags) QueueNames(ctx context.Context, r *Runtime) []string {
	at := r.FlagOrEnv(r.BrokerURL, BrokerVariables)
	if at != "" && app.VHostOf(at) == "" { // a management API would be that of another broker
		return nil
	}
	url, vhost, err := f.Address(r, at)
	if err != nil {
		return nil
	}
	api, err := management.New(management.Config{URL: url, VHost: vhost})
	if err != nil {
		return nil
	}
	names, _ := api.QueueNames(ctx) // completion has no place for an error
	return names
}
