package kafka

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type recordingConn struct {
	net.Conn
	last []byte
}

func (c *recordingConn) Write(p []byte) (int, error) {
	c.last = p
	return len(p), nil
}

func TestOnlyTheWaitOfAFetchChanges_and_only_while_no_partition_is_expected(t *testing.T) {
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("billing"))
	for version := range new(kmsg.FetchRequest).MaxVersion() + 1 {
		fetch := func(wait time.Duration) []byte {
			request := kmsg.NewPtrFetchRequest()
			request.Version = version
			request.MaxWaitMillis = int32(wait.Milliseconds())
			return formatter.AppendRequest(nil, request, 7)
		}
		var waits fetchWaits
		var wire recordingConn
		want := func(name string, request, sent []byte) {
			if _, err := (&longFetchConn{&wire, &waits}).Write(request); err != nil || !bytes.Equal(wire.last, sent) {
				t.Errorf("version %d, %s: %x, want %x: %v", version, name, wire.last, sent, err)
			}
		}
		short := fetch(fetchWait)
		longAgo := new(time.Now().Add(-time.Hour))
		waits.addPaused(1)
		waits.changedAt.Store(longAgo)
		want("paused", short, short)
		waits.addPaused(-1)
		want("just resumed", short, short)
		waits.changedAt.Store(longAgo)
		want("settled", short, fetch(longFetchWait))
		want("the client's last fetch", fetch(time.Millisecond), fetch(time.Millisecond))
		for n := range short {
			want("a part", short[:n], short[:n])
		}
	}
}
