package chaos

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/app/embedded"
	"github.com/holdfast-mq/holdfast/internal/simulation/supervise"
)

// Embed is the embedded broker of a run, until ctx ends. It works in the current folder, and
// writes its URL to out, with the token.
func Embed(ctx context.Context, getenv func(string) string, out io.Writer) error {
	o, err := readChildConfig(getenv)
	if err != nil {
		return err
	}
	_, options, err := app.ParseEmbedded(o.URL)
	if err != nil {
		return err
	}
	options.Listen = "127.0.0.1:0"
	options.Wait = recoveryTimeout
	server, err := embedded.Start("broker", options)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(out, server.Login()); err == nil {
		<-ctx.Done()
	}
	return server.Close()
}

// startEmbedded starts a broker for the run alone, in a new folder inside the user's. So it has their disk
// and their options, and it may be killed.
func (r *run) startEmbedded(ctx context.Context) error {
	parent, _, err := app.ParseEmbedded(r.URL)
	if err != nil {
		return fmt.Errorf("%w: %w", broker.ErrConfig, err)
	}
	if os.Mkdir(parent, 0o700) == nil {
		r.onCleanup(func() error {
			_ = os.Remove(parent) // unless somebody else uses it by now
			return nil
		})
	}
	dir, err := r.tempDir(parent)
	if err != nil {
		return err
	}
	r.embeddedURLs = make(chan string, 1)
	r.embeddedBroker = (&supervise.Supervisor{Name: "the embedded broker", Fail: r.fail, OnLine: func(line []byte) { r.embeddedURLs <- string(line) }, Command: func() *exec.Cmd {
		cmd := r.command([]string{childConfig{URL: r.URL}.envEntry()}, "broker")
		cmd.Dir = dir
		return cmd
	}}).Start()
	r.killOnCleanup(r.embeddedBroker)
	return r.awaitEmbedded(ctx)
}

// awaitEmbedded waits for the broker that has just been started. Its port and its token are new.
func (r *run) awaitEmbedded(ctx context.Context) error {
	select {
	case url := <-r.embeddedURLs:
		return r.setEndpoint(url)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// restartEmbedded also restarts the broker's clients, because their URL has its port and token.
func (r *run) restartEmbedded(ctx context.Context, gracefully bool) error {
	r.embeddedBroker.Terminate(gracefully, true)
	if err := r.awaitEmbedded(ctx); err != nil {
		return err
	}
	for _, c := range r.consumers {
		c.StopAndStart()
	}
	if r.storeServer != nil {
		r.storeServer.StopAndStart()
	}
	return nil
}
