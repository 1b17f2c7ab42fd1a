package netfault

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestLinkCountsRequestsInFlightTogetherOnce(t *testing.T) {
	for together, want := range map[int]int{1: 12, 4: 3, 12: 1} {
		synctest.Test(t, func(t *testing.T) {
			l := NewLink(time.Second)
			client, near := net.Pipe()
			far, server := net.Pipe()
			defer client.Close()
			go l.carry(far, near, ToServer)
			go l.carry(near, far, ToClient)
			go func() { _, _ = io.Copy(server, server) }()
			began := time.Now()
			for range 12 / together {
				for range together {
					if _, err := client.Write([]byte{1}); err != nil {
						t.Fatal(err)
					}
				}
				if _, err := io.ReadFull(client, make([]byte, together)); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(began); l.RoundTrips() != want || took != time.Duration(want)*time.Second {
				t.Errorf("%d at a time: %d round trips in %v of simulated time, want %d", together, l.RoundTrips(), took, want)
			}
		})
	}
}
