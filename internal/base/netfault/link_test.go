package netfault

import (
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestLinkCountsRequestsInFlightTogetherOnce(t *testing.T) {
	for together, want := range map[int]int{1: 12, 4: 3, 12: 1} {
		synctest.Test(t, func(t *testing.T) {
			l := NewLink(time.Second)
			client := connectToEchoServer(l)
			defer client.Close()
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

func TestLinkNotesTheRoundTripsOfTheFollowedRequests(t *testing.T) {
	l := NewLink(0)
	client := connectToEchoServer(l)
	defer client.Close()
	ask := func(requests ...string) {
		for _, request := range requests {
			if _, err := io.WriteString(client, request); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(client, make([]byte, len(request))); err != nil {
				t.Fatal(err)
			}
		}
	}
	l.Follow(len("lookup"))
	ask("lookup")

	l.Follow(len("order 1"))
	ask("order 1", "order 2", "lookup", "order 3")

	if got, want := l.Followed(), []int{2, 3, 5}; !slices.Equal(got, want) {
		t.Errorf("the orders took the round trips %v, want %v", got, want)
	}
}

func connectToEchoServer(l *Link) net.Conn {
	client, near := net.Pipe()
	far, server := net.Pipe()
	go l.carry(far, near, ToServer)
	go l.carry(near, far, ToClient)
	go func() { _, _ = io.Copy(server, server) }()
	return client
}
