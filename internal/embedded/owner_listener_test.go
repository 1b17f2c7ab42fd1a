package embedded

import (
	"net"
	"testing"
)

func TestAnOwnerHasEndedIfItsListenerSendsNoGreetingAndCloses(t *testing.T) {
	for name, c := range map[string]struct {
		answer   func(net.Conn)
		hasEnded bool
	}{
		"running":      {answer: func(conn net.Conn) { _, _ = conn.Write([]byte("INFO {}\r\n")) }},
		"paused":       {answer: func(conn net.Conn) { _, _ = conn.Read(make([]byte, 1)) }},
		"being_killed": {answer: func(net.Conn) {}, hasEnded: true},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = listener.Close() })
			go func() {
				if conn, err := listener.Accept(); err == nil {
					c.answer(conn)
					_ = conn.Close()
				}
			}()
			owner := ownerProcess{owner: lockOwner{URL: "nats://" + listener.Addr().String()}}
			if got := owner.refusesConnections(); got != c.hasEnded {
				t.Errorf("it counts as ended: %v, want %v", got, c.hasEnded)
			}
		})
	}
}
