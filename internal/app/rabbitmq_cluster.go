package app

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/doctor/management"
)

const clusterNameTimeout = 3 * time.Second

// clusterNamer is RabbitMQ's driver.
type clusterNamer interface {
	ClusterName(ctx context.Context) (string, error)
}

// clusterNameOf is empty if the name is not known. b may be nil.
func clusterNameOf(ctx context.Context, b any) string {
	namer, can := b.(clusterNamer)
	if !can {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, clusterNameTimeout)
	defer cancel()
	name, _ := namer.ClusterName(ctx) // the next call reports a broker that fails
	return name
}

// checkSameCluster fails for the management API of another RabbitMQ, whose empty lists would pass for the broker's.
// Unless a cluster was named, each node calls it after itself, so different names alone prove nothing.
func checkSameCluster(api *management.Snapshot, brokersName string) error {
	mayBeItsNode := func(n management.Node) bool { return mayNameClusterAs(n.Name, brokersName) }
	isUnknown := brokersName == "" || api.Overview.Cluster == "" || len(api.Nodes) == 0
	if isUnknown || api.Overview.Cluster == brokersName || slices.ContainsFunc(api.Nodes, mayBeItsNode) {
		return nil
	}
	return fmt.Errorf("the management API belongs to the cluster %.100q, but the broker to %.100q: check HOLDFAST_MANAGEMENT", api.Overview.Cluster, brokersName)
}

// mayNameClusterAs compares two forms of ID@HOST. A cluster's default name has the host's full name, and a node's may not.
func mayNameClusterAs(node, cluster string) bool {
	nodeID, nodeHost, _ := strings.Cut(node, "@")
	clusterID, clusterHost, _ := strings.Cut(cluster, "@")
	_, err := netip.ParseAddr(nodeHost)
	hidesHost := err == nil || nodeHost == "localhost"
	nodeHost, _, _ = strings.Cut(nodeHost, ".")
	clusterHost, _, _ = strings.Cut(clusterHost, ".")
	return nodeID == clusterID && (hidesHost || strings.EqualFold(nodeHost, clusterHost))
}
