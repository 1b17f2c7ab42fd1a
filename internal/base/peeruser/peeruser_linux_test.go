package peeruser

import (
	"errors"
	"net"
	"net/http"
	"os"
	"syscall"
	"testing"
)

// connect returns both ends of a connection. It reports false if the machine lacks the address.
func connect(t *testing.T, listenOn, dial string) (client, server net.Conn, ok bool) {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(listenOn, "0"))
	if err != nil {
		t.Log(err)
		return nil, nil, false
	}
	defer func() { _ = listener.Close() }()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	if client, err = net.Dial("tcp", net.JoinHostPort(dial, port)); err != nil {
		t.Fatal(err)
	}
	if server, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server, true
}

func requestOn(t *testing.T, server net.Conn) *http.Request {
	return new(http.Request).WithContext(ConnContext(t.Context(), server))
}

func TestOf_finds_the_user_once_and_never_takes_a_closed_socket_for_root(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "::1"} {
		client, server, ok := connect(t, host, host)
		if !ok && host == "::1" {
			continue
		}
		request := requestOn(t, server)
		for range 2 { // the second time, the kernel no longer knows
			if uid, err := Of(request); uid != os.Geteuid() || err != nil {
				t.Errorf("%s: got %d, %v", host, uid, err)
			}
			_ = client.Close()
		}
		if uid, err := Of(requestOn(t, server)); !errors.Is(err, ErrNotFound) {
			t.Errorf("%s: a closed socket gives %d, %v", host, uid, err)
		}
	}
}

// Java connects to an IPv4 address through an IPv6 socket.
func TestOf_finds_an_IPv6_socket_with_an_IPv4_address(t *testing.T) {
	fd, err := syscall.Socket(syscall.AF_INET6, syscall.SOCK_STREAM, 0)
	if errors.Is(err, syscall.EAFNOSUPPORT) {
		return
	}
	listener, listenErr := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err := errors.Join(err, listenErr); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = listener.Close(), syscall.Close(fd) }()
	at := listener.Addr().(*net.TCPAddr).AddrPort()
	if err := syscall.Connect(fd, &syscall.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port())}); err != nil {
		t.Fatal(err)
	}
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	if uid, err := Of(requestOn(t, server)); uid != os.Geteuid() || err != nil {
		t.Errorf("got %d, %v", uid, err)
	}
}
