package netfault

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
)

// kafkaConn replaces the address that a Kafka node advertises. Otherwise clients would leave the proxy after their first
// request.
type kafkaConn struct {
	net.Conn
	node, proxy []byte
	response    bytes.Buffer // the unread part
}

// kafkaAddress encodes an address as responses do.
func kafkaAddress(address string) []byte {
	at, _ := netip.ParseAddrPort(address) // a name matches nothing
	return binary.BigEndian.AppendUint32([]byte(at.Addr().String()), uint32(at.Port()))
}

func (c *kafkaConn) Read(b []byte) (int, error) {
	if c.response.Len() == 0 {
		if _, err := io.CopyN(&c.response, c.Conn, 4); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(&c.response, c.Conn, int64(binary.BigEndian.Uint32(c.response.Bytes()))); err != nil {
			return 0, err
		}
		head := c.response.Bytes()[:min(c.response.Len(), 16<<10)] // only records make a response longer
		copy(head, bytes.ReplaceAll(head, c.node, c.proxy))
	}
	return c.response.Read(b)
}
