package app

import (
	"strings"

	"github.com/holdfast-mq/holdfast/outbox"
)

// RelayRoutes are the routes of a relay, as flags and settings give them. An entry may list several destinations, with commas.
type RelayRoutes struct {
	Strict, Optional []string
	Declare          bool
}

// ApplyTo replaces the routes of cfg.
func (r RelayRoutes) ApplyTo(cfg *outbox.RelayConfig) {
	cfg.Default.Declare = r.Declare
	cfg.Routes = map[string]outbox.Route{}
	change := func(lists []string, set func(*outbox.Route)) {
		for _, list := range lists {
			for destination := range strings.SplitSeq(list, ",") { // a slice flag would drop the empty name
				route := cfg.Routes[destination]
				route.Declare = r.Declare
				set(&route)
				cfg.Routes[destination] = route
			}
		}
	}
	change(r.Strict, func(route *outbox.Route) { route.Strict = true })
	change(r.Optional, func(route *outbox.Route) { route.Optional = true })
}
