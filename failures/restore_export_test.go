package failures

import (
	"context"
	"time"
)

// CheckForRestore does what a server does about a restore when it starts.
func (s *Server) CheckForRestore(ctx context.Context) error {
	return s.restores.atStart(ctx, time.Now())
}

// Heartbeat records that the server runs, or that it has stopped.
func (s *Server) Heartbeat(ctx context.Context, staying bool) error { return s.heartbeat(ctx, staying) }

// CheckForRestoreAfter is CheckForRestore for a server that has waited that long for its database.
func (s *Server) CheckForRestoreAfter(ctx context.Context, waited time.Duration) error {
	return s.restores.atStart(ctx, time.Now().Add(-waited))
}

func (s *Server) SetOnlyWatches(only bool) { s.restores.onlyWatches = only }
