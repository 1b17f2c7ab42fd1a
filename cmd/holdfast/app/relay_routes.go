package app

import (
	"strings"

	"github.com/holdfast-mq/holdfast/outbox"
)

// RelayRoutes says how an outbox relay publishes to each destination (an exchange, topic or stream), in the form that
// flags and settings have. The fields set those of the same names in [outbox.Route].
type RelayRoutes struct {
	// These list destinations. An entry may list several, with commas.
	Overtake, Strict, Optional []string

	Declare bool // creates each destination that is missing
}

// ApplyTo replaces the routes of cfg.
func (r RelayRoutes) ApplyTo(cfg *outbox.RelayConfig) {
	cfg.Default.Declare = r.Declare
	cfg.Routes = map[string]outbox.Route{}
	updateRoutes := func(lists []string, set func(*outbox.Route)) {
		for _, list := range lists {
			// The list is split here, because a slice flag would drop the destination with the empty name.
			for destination := range strings.SplitSeq(list, ",") {
				route := cfg.Routes[destination]
				route.Declare = r.Declare
				set(&route)
				cfg.Routes[destination] = route
			}
		}
	}
	updateRoutes(r.Overtake, func(route *outbox.Route) { route.Overtake = true })
	updateRoutes(r.Strict, func(route *outbox.Route) { route.Strict = true })
	updateRoutes(r.Optional, func(route *outbox.Route) { route.Optional = true })
}
