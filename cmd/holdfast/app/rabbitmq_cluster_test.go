package app

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

func TestOnlyTheAPIOfAnotherClusterIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		api, broker string
		nodes       []string
		isOther     bool
	}{
		"the same name":           {"shop", "shop", []string{"rabbit@a"}, false},
		"staging":                 {"staging", "production", []string{"rabbit@a"}, true},
		"another host":            {"rabbit@a.example", "rabbit@b.example", []string{"rabbit@a"}, true},
		"another node of one":     {"rabbit@a.example", "rabbit@b.example", []string{"rabbit@a", "rabbit@b"}, false},
		"nodes with addresses":    {"rabbit@a.example", "rabbit@b.example", []string{"rabbit@10.0.0.1", "rabbit@10.0.0.2"}, false},
		"two on one host":         {"one@vm", "two@vm", []string{"one@localhost"}, true},
		"a cluster on one host":   {"one@vm", "two@vm", []string{"one@localhost", "two@localhost"}, false},
		"nodes that are not seen": {"rabbit@a", "rabbit@b", nil, false},
		"a broker without a name": {"shop", "", []string{"rabbit@a"}, false},
	} {
		api := &management.Snapshot{Overview: management.Overview{Cluster: c.api}}
		for _, node := range c.nodes {
			api.Nodes = append(api.Nodes, management.Node{Name: node})
		}
		if err := checkSameCluster(api, c.broker); (err != nil) != c.isOther {
			t.Errorf("%s: %v", name, err)
		}
	}
}
