package rocketmq

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"maps"
	"testing"
)

// FuzzReadCommand reads frames whose sizes fit, since the rest would only wait for more, and with a header that claims
// any length.
func FuzzReadCommand(f *testing.F) {
	ask := command{code: reqPop, fields: map[string]string{"topic": "orders"}, body: []byte("body"), opaque: 7}
	wire, err := ask.encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(binary.BigEndian.Uint32(wire[4:8]), wire[8:])
	f.Add(uint32(1<<24), []byte("{}"))
	f.Fuzz(func(t *testing.T, head uint32, rest []byte) {
		frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(rest)))
		frame = append(binary.BigEndian.AppendUint32(frame, head), rest...)
		c, err := readCommand(bufio.NewReader(bytes.NewReader(frame)))
		if err != nil {
			return
		}
		frame, err = c.encode()
		if err != nil {
			t.Fatal(err)
		}
		again, err := readCommand(bufio.NewReader(bytes.NewReader(frame)))
		if err != nil || again.code != c.code || !maps.Equal(again.fields, c.fields) || !bytes.Equal(again.body, c.body) {
			t.Errorf("read %+v, then %+v, %v", c, again, err)
		}
	})
}

// FuzzReadProperties: what a producer wrote is text by name, and is written in the form in which it is read.
func FuzzReadProperties(f *testing.F) {
	f.Add("KEYS\x01a b\x02UNIQ_KEY\x01x\x02")
	f.Add("\x01\x02\x02\x01\x01")
	f.Fuzz(func(t *testing.T, text string) {
		p := readProperties(text)
		if again := readProperties(p.encode()); !maps.Equal(again, p) {
			t.Errorf("read %q, then %q", p, again)
		}
	})
}
