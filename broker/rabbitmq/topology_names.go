package rabbitmq

import "github.com/holdfast-mq/holdfast/topology"

// names are the names of all that Holdfast declares for one namespace.
type names struct{ topology.Namespace }

func namesOf(ns string) names { return names{topology.Namespace(ns)} }
