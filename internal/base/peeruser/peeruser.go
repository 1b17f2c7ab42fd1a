// Package peeruser asks Linux which user has opened a TCP connection from this machine.
package peeruser

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// ErrNotFound means that no process in this network namespace has the other end of the connection open.
var ErrNotFound = errors.New("no process of this machine has the connection open")

var errUnsupported = errors.New("this system does not tell who has opened a connection")

// isSupported is false on WSL too. A connection from Windows has no socket there, or one of the process that relays it.
var isSupported = sync.OnceValue(func() bool {
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease") // without it, the lookups show whether they work
	return runtime.GOOS == "linux" && !isWSL(string(release))
})

func isWSL(kernelRelease string) bool {
	return strings.Contains(strings.ToLower(kernelRelease), "microsoft")
}

// Works reports whether the system names the users of sockets. It asks about a listener of this process.
func Works(listener netip.AddrPort) bool {
	nobody := netip.IPv6Unspecified()
	if listener.Addr().Is4() {
		nobody = netip.IPv4Unspecified()
	}
	_, err := lookUp(listener.String(), netip.AddrPortFrom(nobody, 0).String())
	return err == nil
}

type lookupKey struct{}

// ConnContext is for [http.Server].ConnContext. With it, [Of] asks the kernel once for each connection, and otherwise
// for each request.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, lookupKey{}, sync.OnceValues(func() (int, error) {
		return lookUp(c.RemoteAddr().String(), c.LocalAddr().String())
	}))
}

// Of returns the id of the user who has sent r.
func Of(r *http.Request) (uid int, err error) {
	if once, has := r.Context().Value(lookupKey{}).(func() (int, error)); has {
		return once()
	}
	server, has := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if !has {
		return 0, ErrNotFound
	}
	return lookUp(r.RemoteAddr, server.String())
}

// tries is how often the tables are read. The kernel may skip a line if other sockets close during a read.
const tries = 3

// lookUp finds the client's socket in /proc. Netlink would be faster, but a hardened service may not use it.
func lookUp(clientAddress, serverAddress string) (uid int, err error) {
	if !isSupported() {
		return 0, errUnsupported
	}
	client, clientErr := netip.ParseAddrPort(clientAddress)
	server, serverErr := netip.ParseAddrPort(serverAddress)
	if err := errors.Join(clientErr, serverErr); err != nil {
		return 0, err
	}
	tables := []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} // an IPv6 socket can connect to an IPv4 address
	if !client.Addr().Unmap().Is4() {
		tables = tables[1:]
	}
	for _, path := range slices.Repeat(tables, tries) {
		table, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) { // as with a kernel without IPv6
			continue
		}
		if err != nil {
			return 0, err
		}
		uid, err := findOwner(table, client, server)
		_ = table.Close() // it was only read
		if !errors.Is(err, ErrNotFound) {
			return uid, err
		}
	}
	return 0, ErrNotFound
}

// The columns of /proc/net/tcp.
const (
	columnLocal  = 1
	columnRemote = 2
	columnUID    = 7
	columnInode  = 9
)

// findOwner returns the owner of the socket that is connected from client to server.
func findOwner(table io.Reader, client, server netip.AddrPort) (uid int, err error) {
	local, remote := spellings(client), spellings(server)
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		// A socket that its process has closed has no inode, and the kernel may list it as root's.
		isOpen := len(fields) > columnInode && fields[columnInode] != "0"
		if isOpen && slices.Contains(local, fields[columnLocal]) && slices.Contains(remote, fields[columnRemote]) {
			return strconv.Atoi(fields[columnUID])
		}
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, ErrNotFound
}

// spellings returns how the tables write an address: for an IPv6 socket and, if it can have one, for an IPv4 socket.
func spellings(a netip.AddrPort) []string {
	spell := func(ip []byte) string {
		var text []byte
		for word := range slices.Chunk(ip, 4) {
			text = fmt.Appendf(text, "%08X", binary.NativeEndian.Uint32(word))
		}
		return fmt.Sprintf("%s:%04X", text, a.Port())
	}
	ip := a.Addr().As16()
	if a.Addr().Unmap().Is4() {
		return []string{spell(ip[:]), spell(ip[12:])}
	}
	return []string{spell(ip[:])}
}
