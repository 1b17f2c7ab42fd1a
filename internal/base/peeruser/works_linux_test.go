package peeruser

import (
	"net"
	"testing"
)

func TestWorks_only_if_the_tables_have_the_listener(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	at := listener.Addr().(*net.TCPAddr).AddrPort()
	if !Works(at) {
		t.Error("the listener is not found")
	}
	if _ = listener.Close(); Works(at) {
		t.Error("a closed listener is found")
	}
}

func TestWSLIsKnownByItsKernel(t *testing.T) {
	for release, want := range map[string]bool{"4.4.0-19041-Microsoft": true, "5.15.153.1-microsoft-standard-WSL2": true, "6.8.0-1015-azure": false} {
		if isWSL(release) != want {
			t.Errorf("%s: want %v", release, want)
		}
	}
}
