package sidecar

import (
	"context"
	"os"

	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

// Probe returns nil if a service could take a message now.
type Probe func(context.Context) error

// HTTPProbe returns a probe that checks whether the endpoint answers. [HTTP] must have accepted cfg.
func HTTPProbe(cfg HTTPConfig) Probe {
	return func(ctx context.Context) error {
		u, err := address.Parse(cfg.URL)
		if err != nil {
			return err
		}
		return (&endpoint{url: u.String()}).ping(ctx)
	}
}

// ExecProbe returns a probe that checks whether the command could run. [Exec] must have accepted cfg.
func ExecProbe(cfg ExecConfig) Probe {
	return (&command{env: inheritedEnv(os.Environ(), cfg.Without), program: programOf(cfg.Command)}).probe
}

// Probe is the [Probe] of the workers. It fails while none of them is ready.
func (w *Workers) Probe(ctx context.Context) error { return w.checkSomeWorkerReady(ctx) }
