package netfault

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
)

// kafkaConn is a connection to a Kafka node. In the responses, it replaces the node's advertised address with the
// proxy's. Otherwise clients would connect to the node directly after their first request.
type kafkaConn struct {
	net.Conn
	node, proxy []byte       // from [kafkaAddress]; they must have the same length, or the response would be corrupted
	response    bytes.Buffer // the unread part of the current response
}

// kafkaAddress encodes IP:port as Kafka's responses do: the host as text, and then the port in four bytes.
func kafkaAddress(address string) []byte {
	parsed, _ := netip.ParseAddrPort(address) // a host name gives bytes that match nothing
	return binary.BigEndian.AppendUint32([]byte(parsed.Addr().String()), uint32(parsed.Port()))
}

func (c *kafkaConn) Read(b []byte) (int, error) {
	if c.response.Len() == 0 {
		// A response starts with its length, in four bytes.
		if _, err := io.CopyN(&c.response, c.Conn, 4); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(&c.response, c.Conn, int64(binary.BigEndian.Uint32(c.response.Bytes()))); err != nil {
			return 0, err
		}
		// Search the first 16 KiB. A response is only longer than that if it carries records.
		head := c.response.Bytes()[:min(c.response.Len(), 16<<10)]
		copy(head, bytes.ReplaceAll(head, c.node, c.proxy))
	}
	return c.response.Read(b)
}
