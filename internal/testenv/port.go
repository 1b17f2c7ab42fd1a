package testenv

import (
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
)

// The ports for tests lie below those that the system gives to outgoing connections. Otherwise such a connection could
// take a server's port while that server starts or restarts.
const (
	firstPort = 10_000
	portCount = 10_000
)

// returnedPorts keeps [FreePort] from returning a port twice. A port can look free because its server has not started
// yet.
var returnedPorts sync.Map

// FreePort returns a loopback port on which nobody listens.
func FreePort(t testing.TB) int {
	t.Helper()
	for range 100 {
		port := firstPort + rand.IntN(portCount)
		l, err := net.Listen("tcp", LoopbackAddress(port))
		if err != nil {
			continue
		}
		_ = l.Close()
		if _, taken := returnedPorts.LoadOrStore(port, true); !taken {
			return port
		}
	}
	t.Fatal("found no free port")
	return 0
}

// FreeAddress returns an address of this machine where nobody listens.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return LoopbackAddress(FreePort(t))
}

// LoopbackAddress is the address of a port of this machine.
func LoopbackAddress(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
