package outboxcmd

import (
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/health"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store"
)

// relayHealth is the status of an outbox's relay as JSON, for its HTTP endpoints and for the end of the command.
type relayHealth struct {
	Ready        bool                `json:"ready"`
	State        outbox.RelayState   `json:"state"`
	Error        string              `json:"error,omitempty"`
	Name         string              `json:"name"`
	Lanes        int                 `json:"lanes"`  // the partitions of the outbox that it has leased
	Relays       int                 `json:"relays"` // how many work on this outbox
	Destinations []destinationHealth `json:"destinations"`
	Books        outbox.RelayBooks   `json:"books"` // its counters
}

type destinationHealth struct {
	Destination string     `json:"destination"`
	State       string     `json:"state"`
	Since       *time.Time `json:"since,omitempty"`
	Waiting     int        `json:"waiting"` // the rows that wait, if the destination refuses all or some
	Error       string     `json:"error,omitempty"`
}

// newDestinationHealth describes an exchange, topic or stream. One that refuses only some rows, as when no queue is
// bound for their key, still takes the others. It then gets the state of the waiting rows, which says why they wait.
func newDestinationHealth(d outbox.DestinationStatus) destinationHealth {
	h := destinationHealth{
		Destination: d.Destination, State: string(d.State), Since: optionalTime(d.Since), Waiting: d.Waiting.Rows,
		Error: errorText(d.Err),
	}
	refusesSomeRows := store.Class(d.Waiting.State).AffectsOnlySome()
	if refusesSomeRows {
		h.State = d.Waiting.State
		h.Since = optionalTime(d.Waiting.Since)
	}
	return h
}

func newRelayHealth(s outbox.RelayStatus) relayHealth {
	problem := s.State.Symptom() // empty if there is none
	h := relayHealth{
		Ready: problem.Ready(), State: s.State, Error: errorText(s.Err),
		Name: s.Name, Lanes: s.Lanes, Relays: s.Relays, Books: s.Books,
	}
	for _, d := range s.Destinations {
		h.Destinations = append(h.Destinations, newDestinationHealth(d))
	}
	return h
}

// withoutErrorTexts removes the errors, because callers of the health endpoints may not be allowed to
// read them.
func (h relayHealth) withoutErrorTexts() relayHealth {
	h.Error = ""
	for i := range h.Destinations {
		h.Destinations[i].Error = ""
	}
	return h
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func relayHandler(relay *outbox.Relay) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		h := newRelayHealth(relay.Status()).withoutErrorTexts()
		code := http.StatusOK
		if !h.Ready {
			code = http.StatusServiceUnavailable
		}
		daemon.WriteJSON(w, code, h)
	})
	app.HandleProbes(mux, health.Readiness(relay), health.Liveness(relay))
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		h := newRelayHealth(relay.Status()).withoutErrorTexts()
		daemon.WriteJSON(w, http.StatusOK, h)
	})
	return mux
}
