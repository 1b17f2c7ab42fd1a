package servecmd

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/base/peeruser"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

// consoleOff is the value of --console that turns the web console off.
const consoleOff = "off"

// listen serves the endpoints on --listen. If --console gives an address, it serves the console's pages there.
// Otherwise the endpoints must include them. pages is nil if there is no console, and so is the console's server then.
func (f *serveFlags) listen(endpoints, pages http.Handler, logger *slog.Logger) (stop func(), consoleServer *daemon.Server, err error) {
	mainServer, err := daemon.StartServer("--listen", "/health and /metrics", f.address, endpoints, logger)
	if err != nil {
		return mainServer.Stop, nil, classifyListenError(err)
	}
	if pages == nil {
		return mainServer.Stop, nil, nil
	}
	if f.console == "" {
		return mainServer.Stop, mainServer, nil
	}
	consoleServer, err = daemon.StartServer("--console", "the console", f.console, pages, logger)
	if err != nil {
		mainServer.Stop()
		return nil, nil, classifyListenError(err)
	}
	return func() {
		consoleServer.Stop()
		mainServer.Stop()
	}, consoleServer, nil
}

// ownerLink returns a link that signs a browser in, and saves the key, if the console needs that to know its owner.
// Otherwise it returns "".
func ownerLink(key *ownerkey.Key, access *console.Access, web *daemon.Server, logger *slog.Logger) string {
	if access.Guarded() || access.AllLocalUsers || peeruser.Works(web.Address) {
		return ""
	}
	if _, err := key.Save(web.Address); err != nil {
		logger.Warn("holdfast: the console will refuse your commands, and can give no second link, because its key cannot be saved", "error", err)
	}
	return key.Link(web.URL)
}

func anotherLinkHint(consoleURL string) string {
	return fmt.Sprintf("the link signs one browser in, within %.0f minutes. For another, run: holdfast login %s",
		ownerkey.LinkLifetime.Minutes(), strings.TrimSuffix(consoleURL, "/"))
}

// classifyListenError turns an error that can never go away, such as a bad address or a missing permission, into a
// usage error. systemd does not restart serve after that exit code. Other errors of the system stay as they are,
// because a port can become free, and an address can appear late in a boot.
func classifyListenError(err error) error {
	_, fromSystem := errors.AsType[*os.SyscallError](err)
	mayGoAway := fromSystem && !errors.Is(err, os.ErrPermission)
	if err == nil || mayGoAway {
		return err
	}
	return cmdutil.AsUsage(err)
}

// withHostName makes the URL of a listener usable as a link. If it has the address of all interfaces, such as 0.0.0.0,
// that becomes the machine's name.
func withHostName(url string) string {
	host, _ := os.Hostname()
	named := "//" + cmp.Or(host, "localhost") + ":"
	return strings.NewReplacer("//[::]:", named, "//0.0.0.0:", named).Replace(url)
}

func (f *serveFlags) checkAddress() error {
	if f.allowRemote {
		return nil
	}
	host, _, err := net.SplitHostPort(f.address)
	if err != nil {
		return cmdutil.Usagef("--listen must be an address with a port, such as %s, not %q", defaultServeAddress, f.address)
	}
	if !address.Loopback(host) {
		return cmdutil.Usagef("--listen %s can be reached from other machines, and there is no authentication: give a loopback address, such as %s, or --allow-remote", f.address, defaultServeAddress)
	}
	return nil
}

// checkConsole refuses a console without a login on an address that other machines can reach.
func (f *serveFlags) checkConsole(access *console.Access) error {
	consoleAddress := cmp.Or(f.console, f.address)
	sharesLoopback := f.console == "" && !f.allowRemote // checkAddress then refuses any other address
	if consoleAddress == consoleOff || sharesLoopback {
		return nil
	}
	host, _, err := net.SplitHostPort(consoleAddress)
	if err != nil {
		return cmdutil.Usagef("the console needs an address with a port, such as 127.0.0.1:8080, not %q", consoleAddress)
	}
	if !address.Loopback(host) && !access.Guarded() {
		return cmdutil.Usagef("other machines could reach the console at %s, and it has no login. Configure console.tokens, console.oidc or "+
			"console.proxy in the file (see docs/run/access.md), or pass --console 127.0.0.1:8080 or --console off", consoleAddress)
	}
	return nil
}
