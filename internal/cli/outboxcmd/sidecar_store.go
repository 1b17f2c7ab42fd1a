package outboxcmd

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/service"
)

// SidecarStore is the setting store of a sidecar, which then runs the relay and the pruning beside its consumers.
type SidecarStore struct {
	relays bool
	routes app.RelayRoutes
	prune  inboxPruneFlags // it has no consumers unless the user has asked for pruning
}

// ReadSidecarStore reports its mistakes to v.
func ReadSidecarStore(v settings.Value) *SidecarStore {
	s := &SidecarStore{relays: true}
	db := &s.prune.db
	v.Fields(settings.Fields{
		"url":          func(v settings.Value) { db.URL = v.Secret() },
		"schema":       func(v settings.Value) { db.Schema = v.Text() },
		"prefix":       func(v settings.Value) { db.Prefix = v.Text() },
		"relay":        func(v settings.Value) { s.relays = v.Bool() },
		"strict":       func(v settings.Value) { s.routes.Strict = v.Texts() },
		"optional":     func(v settings.Value) { s.routes.Optional = v.Texts() },
		"declare":      func(v settings.Value) { s.routes.Declare = v.Bool() },
		"prune":        func(v settings.Value) { s.prune.consumers = v.TextOrTexts() },
		"prune_queues": func(v settings.Value) { s.prune.queues = v.Texts() },
		"prune_keep":   func(v settings.Value) { s.prune.keep = v.Duration(inbox.MinKeep, inbox.MaxKeep) },
	})
	if len(s.prune.consumers) == 0 && (s.prune.keep != 0 || len(s.prune.queues) > 0) {
		v.Fail("needs prune, with the names that your handlers give to once")
	}
	return s
}

// Check is for consume --check.
func (s *SidecarStore) Check(ctx context.Context, r *cmdutil.Runtime) error {
	return s.prune.db.WithTables(ctx, r, func(app.Store) error { return nil })
}

// Sidecar is what a [SidecarStore] runs beside.
type Sidecar struct {
	Broker    app.Broker
	Queues    []string
	Logger    *slog.Logger
	Telemetry service.Telemetry

	// Consume runs the consumers. AwaitAttached returns when each has created its parked queue, or its context ends.
	Consume       func(context.Context) error
	AwaitAttached func(context.Context)
}

// Run returns when the consumers have ended and the relay has published what they added, or if the relay can never work.
func (s *SidecarStore) Run(ctx context.Context, r *cmdutil.Runtime, beside Sidecar) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	consume := func(ctx context.Context) error {
		defer stop()
		return beside.Consume(ctx)
	}
	return s.prune.db.WithStore(ctx, r, func(tables app.Store) error {
		c := service.Config{Broker: beside.Broker, Store: tables, Telemetry: beside.Telemetry, Tasks: []func(context.Context) error{consume}}
		if s.relays {
			c.Relay = &outbox.RelayConfig{Logger: beside.Logger}
			s.routes.ApplyTo(c.Relay)
		}
		if len(beside.Queues) > 0 { // a process without handlers cannot see what they have parked
			c.Prune = map[string]inbox.Retention{}
			for _, name := range s.prune.consumers {
				c.Prune[name] = s.retention(r, beside)
			}
		}
		return service.Run(ctx, c)
	})
}

// retention makes the checks of holdfast inbox prune. It is asked about once a day, so it keeps no failure store open.
// Only the handlers know which queue uses which name, so the parked messages of all queues count for each name.
func (s *SidecarStore) retention(r *cmdutil.Runtime, beside Sidecar) inbox.Retention {
	f := s.prune
	f.queues = slices.Compact(slices.Sorted(slices.Values(slices.Concat(beside.Queues, f.queues))))
	oldestParked := func(ctx context.Context) (at time.Time, found bool, err error) {
		beside.AwaitAttached(ctx)
		if err := f.checkQueues(ctx, beside.Broker); err != nil {
			return at, false, err
		}
		kept, err := f.openFailureStore(ctx, r)
		if err != nil {
			return at, false, fmt.Errorf("opening the failure store: %w", err)
		}
		defer kept.Close()
		at, found, err = failures.New(kept).OldestParked(beside.Broker, f.queues...)(ctx)
		return at, found, withOtherStoreAdvice(err)
	}
	return inbox.Retention{Keep: f.keep, OldestParked: oldestParked, Logger: beside.Logger}
}
