package embedded

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// defaultWait is ample for a folder of some hundred thousand messages, also
// after a kill.
const defaultWait = 10 * time.Second

// Options says how a server runs. The zero value is a server that only this
// process can reach.
type Options struct {
	// Listen is a loopback address and port for other processes, such as 127.0.0.1:4222. Port 0 takes a free one. Empty
	// means no listener.
	Listen string

	// Wait is how long Start waits for the server to be ready; 0 means 10 s.
	// After a kill, reading a folder again takes some seconds for each million
	// messages.
	Wait time.Duration

	// NoSync confirms a message before it is on the disk, so a power loss can take the last two minutes. It is for
	// demos and tests.
	NoSync bool

	// MustExist refuses a folder on which no broker has run, with a [NoBrokerError].
	MustExist bool

	// Logger gets the errors of the running server, and warnings about damaged files. Start returns startup errors, and
	// other log lines are dropped. Nil drops everything.
	Logger *slog.Logger

	maxStore int64 // for tests: the limit on its files, in place of the one that the free space gives
}

func (o Options) startTimeout() time.Duration {
	if o.Wait > 0 {
		return o.Wait
	}
	return defaultWait
}

func (o Options) logger() *slog.Logger { return cmp.Or(o.Logger, slog.New(slog.DiscardHandler)) }

// Check reports an option that can never work; Start returns the same.
func (o Options) Check() error { return o.apply(new(server.Options)) }

// apply writes the options into the server's own.
func (o Options) apply(to *server.Options) error {
	to.SyncAlways = !o.NoSync
	to.JetStreamMaxStore = o.maxStore
	to.DontListen = o.Listen == ""
	if to.DontListen {
		return nil
	}
	host, port, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return errors.New("embedded: Listen must be an address and a port, such as 127.0.0.1:4222")
	}
	if host == "localhost" {
		host = "127.0.0.1"
	}
	// The token is sent in clear text, so it must not leave the machine.
	if ip, err := netip.ParseAddr(host); err != nil || !ip.IsLoopback() {
		return fmt.Errorf("embedded: Listen must be a loopback address, such as 127.0.0.1, not %q", host)
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("embedded: Listen must have a port from 0 to 65535, not %q", port)
	}
	to.Host = host
	to.Port = int(number)
	if number == 0 {
		to.Port = server.RANDOM_PORT
	}
	return nil
}
