package doctorcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/managementurl"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/topology"
)

// topologyFlags name a virtual host, on a broker or in a definitions file.
type topologyFlags struct {
	management  cmdutil.ManagementFlags
	definitions string
	vhost       string
}

func (f *topologyFlags) add(cmd *cobra.Command) {
	f.management.AddURL(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.definitions, "definitions", "", "read a `FILE` from rabbitmqctl export_definitions instead of asking a broker")
	flags.StringVar(&f.vhost, "vhost", "", "the virtual `HOST`; default the one in the broker's URL, or / for a file")
}

// unknownVersion is the RabbitMQ version of a topology that comes from a file. It gets the rules of a recent version.
const unknownVersion = ""

// vhostTopology is one virtual host as a broker or a file has it.
type vhostTopology struct {
	vhost    string
	topology topology.Topology
	rules    topology.Rules // what depends on RabbitMQ's version, such as the default delivery limit
}

func loadTopology(ctx context.Context, r *cmdutil.Runtime, f *topologyFlags) (vhostTopology, error) {
	if f.definitions != "" {
		return f.loadDefinitions()
	}
	return loadLiveTopology(ctx, r, f)
}

func (f *topologyFlags) loadDefinitions() (vhostTopology, error) {
	loaded := vhostTopology{vhost: f.vhost, rules: topology.RulesOf(unknownVersion)}
	if loaded.vhost == "" {
		loaded.vhost = "/"
	}
	text, err := inputfile.Text(f.definitions, inputfile.Document)
	if err != nil {
		return vhostTopology{}, cmdutil.AsUsage(err)
	}
	if loaded.topology, err = topology.ParseDefinitions(text, loaded.vhost); err != nil {
		return vhostTopology{}, cmdutil.AsUsage(fmt.Errorf("%s: %w", f.definitions, err))
	}
	return loaded, nil
}

func loadLiveTopology(ctx context.Context, r *cmdutil.Runtime, f *topologyFlags) (vhostTopology, error) {
	const sharedParked = false
	cfg, _ := r.BrokerConfig(sharedParked)    // it fails without a broker's URL, but --management alone may be enough
	if managementurl.IsOtherBroker(cfg.URL) { // a topology is RabbitMQ's, so ignore the URL of any other broker
		cfg.URL = ""
	}
	address, vhost, err := f.management.Address(r, cfg.URL)
	if err != nil {
		return vhostTopology{}, err
	}
	if f.vhost != "" {
		vhost = f.vhost
	}
	if address == "" || vhost == "" {
		return vhostTopology{}, cmdutil.Usagef("a topology describes one RabbitMQ virtual host: give its URL with --broker, or --management with --vhost, or --definitions")
	}
	client, err := management.New(management.Config{URL: address, VHost: vhost})
	if err != nil {
		return vhostTopology{}, err
	}
	snapshot, err := client.Snapshot(ctx)
	if err != nil {
		return vhostTopology{}, err
	}
	t := doctor.Topologies(snapshot)[vhost]
	if t == nil {
		return vhostTopology{}, cmdutil.Usagef("there is no virtual host %q, or this user may not see it", vhost)
	}
	return vhostTopology{vhost: vhost, topology: *t, rules: topology.RulesOf(snapshot.Overview.Version)}, nil
}
