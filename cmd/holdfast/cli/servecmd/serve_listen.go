package servecmd

import (
	"cmp"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/daemon"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

// consoleOff is the value of --console that turns the web console off.
const consoleOff = "off"

// listen serves the endpoints on --listen. If --console gives an address, it serves the console's pages there.
// Otherwise the endpoints must include them. pages is nil if there is no console, and consoleURL is then empty.
func (f *serveFlags) listen(endpoints, pages http.Handler, logger *slog.Logger) (stop func(), consoleURL string, err error) {
	mainServer, err := daemon.StartServer("--listen", "/health and /metrics", f.address, endpoints, logger)
	if err != nil {
		return mainServer.Stop, "", classifyListenError(err)
	}
	if pages == nil {
		return mainServer.Stop, "", nil
	}
	if f.console == "" {
		logger.Info("holdfast: open the console in your browser", "url", mainServer.URL)
		return mainServer.Stop, withHostName(mainServer.URL), nil
	}
	consoleServer, err := daemon.StartServer("--console", "the console", f.console, pages, logger)
	if err != nil {
		mainServer.Stop()
		return nil, "", classifyListenError(err)
	}
	return func() {
		consoleServer.Stop()
		mainServer.Stop()
	}, withHostName(consoleServer.URL), nil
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
