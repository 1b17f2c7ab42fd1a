package netfault

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// fixture is a proxy whose server side is a pipe that the test holds.
type fixture struct {
	*Proxy
	t       *testing.T
	servers chan net.Conn
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, servers: make(chan net.Conn, 1)}
	var err error
	f.Proxy, err = Start(func(context.Context) (net.Conn, error) {
		near, far := net.Pipe()
		err := far.SetDeadline(time.Now().Add(time.Minute))
		f.servers <- far
		return near, err
	})
	must(t, err)
	t.Cleanup(f.Close)
	return f
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, p *Proxy) net.Conn {
	t.Helper()
	client, err := TCP(p.Addr())(t.Context())
	must(t, err)
	t.Cleanup(func() { client.Close() })
	must(t, client.SetDeadline(time.Now().Add(time.Minute)))
	return client
}

// open returns both ends of a connection that works in both directions.
func (f *fixture) open() (client, server net.Conn) {
	f.t.Helper()
	client = connect(f.t, f.Proxy)
	server = <-f.servers
	transfer(f.t, client, server, "ping", "ping")
	transfer(f.t, server, client, "pong", "pong")
	return client, server
}

func (f *fixture) wantRefused() {
	f.t.Helper()
	wantClosed(f.t, connect(f.t, f.Proxy))
	wantClosed(f.t, <-f.servers)
}

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(c, text)
	must(t, err)
}

func transfer(t *testing.T, from, to net.Conn, text, want string) {
	t.Helper()
	send(t, from, text)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(to, got); err != nil || string(got) != want {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func wantClosed(t *testing.T, c net.Conn) {
	t.Helper()
	if got, err := io.ReadAll(c); len(got) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read %q, %v; want the end of the connection", got, err)
	}
}

func TestCutsCloseBothEndsAndRefuseReconnects(t *testing.T) {
	f := newFixture(t)
	f.CutTwice() // nothing is open, so it refuses nothing
	client, server := f.open()
	f.Cut()
	wantClosed(t, client)
	wantClosed(t, server)

	client, _ = f.open()
	f.CutTwice()
	wantClosed(t, client)
	f.wantRefused()

	client, _ = f.open()
	f.CutFor(time.Hour)
	wantClosed(t, client)
	f.wantRefused()
	f.wantRefused()
	f.CutFor(0)
	f.open()
}

func TestFreezeDelaysBytesAndDoesNotBlockClose(t *testing.T) {
	f := newFixture(t)
	client, server := f.open()
	f.Freeze(true)
	send(t, server, "a")
	must(t, client.SetReadDeadline(time.Now().Add(30*time.Millisecond)))
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %v, want a timeout", err)
	}
	must(t, client.SetReadDeadline(time.Now().Add(time.Minute)))
	f.Freeze(false)
	transfer(t, server, client, "b", "ab")

	f.Freeze(true)
	send(t, server, "c")
	f.Close()
	wantClosed(t, client)
}

func TestDropLosesOneDirectionUntilReset(t *testing.T) {
	f := newFixture(t)
	for _, d := range []Direction{ToServer, ToClient} {
		idle, _ := f.open()
		from, to := f.open()
		if d == ToClient {
			from, to = to, from
		}
		f.Drop(d, true)
		transfer(t, to, from, "kept", "kept")
		send(t, from, "lost")
		from.Close()
		wantClosed(t, to)
		f.Reset()
		wantClosed(t, idle)
	}
	f.open()
}

func TestChangeRewritesOnlyRequests(t *testing.T) {
	f := newFixture(t)
	client, server := f.open()
	f.Change("a", "b")
	transfer(t, client, server, "a", "b")
	transfer(t, server, client, "a", "a")
}

func TestSlowLimitsTheRate(t *testing.T) {
	f := newFixture(t)
	f.Slow(100)
	began := time.Now()
	client, server := f.open()
	transfer(t, client, server, "a", "a")
	if took := time.Since(began); took < 40*time.Millisecond {
		t.Errorf("the fifth byte arrived after %v", took)
	}
}

func TestCloseCancelsADial(t *testing.T) {
	dialing := make(chan struct{})
	p, err := Start(func(ctx context.Context) (net.Conn, error) {
		close(dialing)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	must(t, err)
	client := connect(t, p)
	<-dialing
	p.Close()
	wantClosed(t, client)
}
