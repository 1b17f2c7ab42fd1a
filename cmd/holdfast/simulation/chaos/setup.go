package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/supervise"
	"github.com/holdfast-mq/holdfast/internal/base/netfault"
)

// This file sets a run up: its queues on the broker, and its child processes. Each step registers a cleanup, which
// undoes it at the end of the run or when a later step fails.

func (r *run) setUp(ctx context.Context) (err error) {
	if schemeOf(r.URL) == "embedded" {
		err = r.startEmbedded(ctx)
	} else {
		err = r.setEndpoint(r.URL)
	}
	if err == nil && r.BlockedKeys {
		err = r.prepareBlockedKeys()
	}
	if err == nil {
		err = r.withDriver(ctx, func(d driver) error { return d.Login(ctx) })
	}
	if err == nil && r.Serve {
		err = r.openStoreServer(ctx)
	}
	if err == nil {
		err = r.createQueues(ctx)
	}
	if err != nil {
		return err
	}
	return r.startChildren(ctx)
}

// createQueues creates the source queue, and attaches to it once as a consumer would, which declares Holdfast's own
// queues. So a missing permission shows before any child process consumes.
func (r *run) createQueues(ctx context.Context) error {
	r.Logf("seed %d; the names of all that this run creates begin with %s", r.Seed, r.report.Name)
	// Ctrl-C must not cut off a request: the broker could still carry it out after the cleanup, and leave a queue behind.
	ctx = context.WithoutCancel(ctx)
	err := r.sandbox().create(ctx, r.Replicas)
	if r.embeddedBroker == nil { // an embedded broker's queues are deleted with its folder
		creationRefused := errors.Is(err, broker.ErrPermission)
		r.onCleanup(func() error { return r.removeQueues(ctx, creationRefused) })
	}
	if err != nil {
		return fmt.Errorf("creating %s: %w", r.sandbox().queue(), err)
	}
	return r.withDriver(ctx, func(d driver) error {
		distinctDelays := slices.Compact(slices.Clone(retryPolicy.Ladder)) // of the backoff; the driver calls them rungs
		session, err := d.Open(ctx, broker.Subscription{Queue: r.sandbox().queue(), Rungs: distinctDelays, Hold: retryPolicy.Hold})
		if err != nil {
			return err
		}
		r.report.Broker = session.Capabilities().Broker
		r.declaredAt = time.Now()
		return session.Close(ctx)
	})
}

// removeQueues deletes what the run has created on the broker, and keeps trying for a minute. If the broker refused the
// creation for lack of permission, then a refused deletion is no error.
func (r *run) removeQueues(ctx context.Context, creationRefused bool) error {
	receiptQueueID := ""
	if r.storeServer != nil {
		receiptQueueID = r.storeServer.receiptQueueID
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		err := r.sandbox().remove(ctx, receiptQueueID)
		forbidden := errors.Is(err, broker.ErrPermission)
		nothingToRemove := forbidden && creationRefused
		if err == nil || nothingToRemove {
			return nil
		}
		if forbidden || sleep(ctx, time.Second) != nil {
			return fmt.Errorf("remove by hand what is left of %s: %w", r.report.Name, err)
		}
	}
}

// startChildren starts the consumers, each behind its own proxy, and serve if the run uses it.
func (r *run) startChildren(ctx context.Context) error {
	for _, name := range []string{"consumer 1", "consumer 2"} {
		proxy, err := netfault.Start(r.dialBroker)
		if err != nil {
			return err
		}
		r.onCleanup(func() error {
			proxy.Close()
			return nil
		})
		proxyAddress, err := routeThroughProxy(ctx, r.sandbox(), proxy)
		if err != nil {
			return err
		}
		child := &supervise.Supervisor{
			Name:   name,
			Fail:   r.fail,
			OnLine: func(line []byte) { r.ledger.recordCall(name, line) },
			Command: func() *exec.Cmd {
				cfg := childConfig{URL: r.endpoint.Load().url, Name: r.report.Name, Proxy: proxyAddress, ReleaseFile: r.releaseFile}
				return r.childCommand([]string{cfg.envEntry()}, "consumer")
			},
		}
		r.killOnCleanup(child.Start())
		r.consumers = append(r.consumers, consumer{child, proxy})
	}
	if r.storeServer != nil {
		r.killOnCleanup(r.storeServer.Start())
		stop := background(ctx, r.storeServer.runPlans)
		r.onCleanup(func() error {
			stop()
			r.report.Plans = r.storeServer.plansStarted
			return nil
		})
	}
	return nil
}

// dialBroker connects to the first server that answers. There is always at least one address.
func (r *run) dialBroker(ctx context.Context) (conn net.Conn, err error) {
	dialer := net.Dialer{Timeout: 5 * time.Second}
	for _, address := range r.sandbox().servers() {
		if conn, err = dialer.DialContext(ctx, "tcp", address); err == nil {
			break
		}
	}
	return conn, err
}

// childCommand returns the command "holdfast chaos ARGS", with these additional environment variables.
func (r *run) childCommand(variables []string, args ...string) *exec.Cmd {
	cmd := exec.Command(r.Program, append([]string{"chaos"}, args...)...)
	cmd.Env = slices.Concat(r.Environ, variables)
	return cmd
}

// tempDir makes a folder that the cleanup removes. An empty parent means the system's temporary folder.
func (r *run) tempDir(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, "holdfast-chaos-")
	if err == nil {
		r.onCleanup(func() error { return os.RemoveAll(dir) })
	}
	return dir, err
}

func (r *run) killOnCleanup(child *supervise.Supervisor) {
	r.onCleanup(func() error {
		child.Kill()
		return nil
	})
}

func (r *run) onCleanup(do func() error) { r.cleanups = append(r.cleanups, do) }

// cleanUp runs the cleanups in reverse order. So the consumers are dead before their queues are deleted, and cannot
// declare them again.
func (r *run) cleanUp() (err error) {
	for _, do := range slices.Backward(r.cleanups) {
		err = errors.Join(err, do())
	}
	return err
}
