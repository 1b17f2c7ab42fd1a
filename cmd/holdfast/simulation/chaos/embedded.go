package chaos

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/supervise"
	"github.com/holdfast-mq/holdfast/internal/embedded"
)

// With the URL embedded:DIR, a run needs no broker of the user's. It starts Holdfast's built-in NATS server as a child
// process, which it may restart and kill.

// Embed is that child process. It runs the broker in the current folder until ctx ends, and writes the broker's URL,
// with its access token, to out.
func Embed(ctx context.Context, getenv func(string) string, out io.Writer) error {
	cfg, err := readChildConfig(getenv)
	if err != nil {
		return err
	}
	_, options, err := app.ParseEmbedded(cfg.URL)
	if err != nil {
		return err
	}
	options.Listen = "127.0.0.1:0"
	options.Wait = recoveryTimeout // how long Start waits for the server to be ready
	server, err := embedded.Start("broker", options)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(out, server.Login()); err == nil { // Login is the URL with the token
		<-ctx.Done()
	}
	return server.Close()
}

// startEmbedded starts a broker that only this run uses, in a new folder inside the one that the URL names. So the
// broker has the user's disk and options, and killing it harms nobody.
func (r *run) startEmbedded(ctx context.Context) error {
	parent, _, err := app.ParseEmbedded(r.URL)
	if err != nil {
		return fmt.Errorf("%w: %w", broker.ErrConfig, err)
	}
	createdParent := os.Mkdir(parent, 0o700) == nil
	if createdParent {
		r.onCleanup(func() error {
			_ = os.Remove(parent) // this fails if somebody else has put files there meanwhile
			return nil
		})
	}
	dir, err := r.tempDir(parent)
	if err != nil {
		return err
	}
	r.embeddedURLs = make(chan string, 1)
	r.embeddedBroker = &supervise.Supervisor{
		Name:   "the embedded broker",
		Fail:   r.fail,
		OnLine: func(line []byte) { r.embeddedURLs <- string(line) },
		Command: func() *exec.Cmd {
			cmd := r.childCommand([]string{childConfig{URL: r.URL}.envEntry()}, "broker")
			cmd.Dir = dir
			return cmd
		},
	}
	r.embeddedBroker.Start()
	r.killOnCleanup(r.embeddedBroker)
	return r.awaitEmbedded(ctx)
}

// awaitEmbedded waits until the broker has started, and switches the run to its new port and token.
func (r *run) awaitEmbedded(ctx context.Context) error {
	select {
	case url := <-r.embeddedURLs:
		return r.setEndpoint(url)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// restartEmbedded stops or kills the broker, and starts it again. It also restarts the consumers and serve, because
// their URL has the old port and token.
func (r *run) restartEmbedded(ctx context.Context, gracefully bool) error {
	if gracefully {
		r.embeddedBroker.StopAndStart()
	} else {
		r.embeddedBroker.KillAndStart()
	}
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
