package jetstream

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A copy has more headers than its original. A server takes no more than max_payload in one message, and 64 KiB of
// headers, and the original may have used all of that. Such a copy travels in parts, which hold its headers and its
// body, and are stored first. Then comes a message without a body that names the parts. Only that last message is
// scheduled, delivered or parked, and its reader fetches the parts.

// headerParts is on the message that names the parts. Its value is "ID COUNT HEADERBYTES": the parts' id, their number,
// and how many of their bytes are headers. readParts replaces that, in memory, by the stream sequences of the parts, so
// that dropParts can remove them later.
const headerParts = ownPrefix + "Parts"

// sizeMargin is kept free for the headers that the server adds to a scheduled message when it is due.
const sizeMargin = 1 << 10

// fitsOneMessage reports whether m can be sent whole: it is within the limits, and no header of it would confuse the
// server (see mentionsServerHeader). Parts solve that too, because they carry the headers in their bodies.
func fitsOneMessage(m outgoing, limit int64) bool {
	size := headerLine + sizeMargin
	for name, values := range m.Header {
		size += headerSize(name, values)
		if strings.HasPrefix(name, serverPrefix) { // Nats-: meant for the server
			continue
		}
		if mentionsServerHeader(name) || slices.ContainsFunc(values, mentionsServerHeader) {
			return false
		}
	}
	return size <= maxHeaders && size+len(m.Data) <= int(limit)
}

// mentionsServerHeader reports whether a text has in it the name of a header by which the server schedules,
// deduplicates or checks a copy. The server searches the whole block of headers for such a name, and may give up at a
// false match: version 2.12.0 at any, 2.15.2 at two in a row. It then refuses the copy, or stores it and never delivers
// it when it is due.
func mentionsServerHeader(text string) bool {
	if !strings.Contains(text, serverPrefix) { // a shortcut: all those names begin with it
		return false
	}
	return strings.Contains(text, headerSchedule) || strings.Contains(text, headerNatsID) || strings.Contains(text, serverPrefix+"Expected-")
}

// splitIntoParts returns the messages to send to stream, in order, for the copy m of a message of the consumer src.
// That is m alone if it fits the server's max_payload, which is limit. Otherwise it is the parts, and then the message
// that names them.
func (n names) splitIntoParts(m outgoing, src source, stream string, limit int64) []outgoing {
	if fitsOneMessage(m, limit) {
		return []outgoing{m}
	}
	last := &nats.Msg{Subject: m.Subject, Header: nats.Header{}}
	// The server's headers, such as the schedule, must act on the last message. The others go into the parts.
	packedHeaders := maps.Clone(m.Header)
	for name, values := range m.Header {
		if strings.HasPrefix(name, serverPrefix) {
			last.Header[name] = values
			delete(packedHeaders, name)
		}
	}
	encodedHeaders := headerBlock(packedHeaders)
	whole := append(encodedHeaders, m.Data...)
	// Leave room for a part's own headers. The second term keeps the size positive if the limit is below that margin.
	partSize := max(int(limit)-sizeMargin, 1+int(limit)/2)
	id := partsID(m, whole, partSize)
	var list []outgoing
	for from := 0; from < len(whole); from += partSize {
		part := &nats.Msg{Subject: n.part(src, stream, id, len(list)), Header: nats.Header{}, Data: whole[from:min(from+partSize, len(whole))]}
		setDedupID(part, stream, "part-"+id+"-"+strconv.Itoa(len(list)))
		list = append(list, part)
	}
	last.Header[headerParts] = []string{fmt.Sprint(id, " ", len(list), " ", len(encodedHeaders))}
	return append(list, last)
}

// isPart reports whether a message in a stream of ours is a part of a copy.
func isPart(m *jetstream.RawStreamMsg) bool {
	return strings.HasPrefix(firstValue(m.Header, headerNatsID), copyIDPrefix+"part-")
}

// partsID returns the id for the parts of m, which have the bytes whole, cut at size.
//
// A copy is sent again if its confirmation is lost, and the server drops parts whose ids it has seen. So a repetition
// should get the same id, but only if its parts are the same. If it has other failure headers, an old part would
// otherwise be joined with new ones, and shift the body.
func partsID(m outgoing, whole []byte, size int) string {
	id := firstValue(m.Header, headerNatsID)
	if id == "" { // this copy is not deduplicated, so its parts must not be either
		return rand.Text()
	}
	sum := sha256.Sum256(fmt.Append(nil, id, " ", size, sha256.Sum256(whole)))
	return hex.EncodeToString(sum[:16])
}

// oneLine replaces line breaks in a header's value by spaces, as the NATS client does. A block with a line break in a
// value cannot be read, and neither can the body behind it.
var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

// headerBlock encodes h as NATS does. It sorts the names, so the same headers give the same bytes.
func headerBlock(h nats.Header) []byte {
	block := []byte("NATS/1.0\r\n")
	for _, name := range slices.Sorted(maps.Keys(h)) {
		for _, v := range h[name] {
			block = append(block, name...)
			block = append(block, ": "...)
			block = append(block, oneLine.Replace(v)...)
			block = append(block, "\r\n"...)
		}
	}
	return append(block, "\r\n"...)
}

// errPartsGone means that a message names parts that are missing or unreadable. The driver removes parts only after
// their message is acknowledged or deleted. So this is a late duplicate, or somebody else has removed or damaged them.
var errPartsGone = errors.New("jetstream: the message was split because of its size, and its other parts are gone")

// readParts fetches and joins the parts that h names, and returns the headers and the body of the whole copy.
func (c *conn) readParts(ctx context.Context, n names, src source, stream string, h nats.Header) (nats.Header, []byte, error) {
	var (
		id                 string
		count, headerBytes int
		whole              []byte
		sequences          []string
	)
	if _, err := fmt.Sscan(firstValue(h, headerParts), &id, &count, &headerBytes); err != nil {
		return nil, nil, errPartsGone
	}
	for i := range count {
		// Each part has a subject of its own. Ask for the first message with that, from the start of the stream.
		part, err := c.getMessage(ctx, stream, getRequest{Sequence: 1, Filter: n.part(src, stream, id, i)})
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil, nil, errPartsGone
		}
		if err != nil {
			return nil, nil, err
		}
		whole = append(whole, part.Data...)
		sequences = append(sequences, strconv.FormatUint(part.Sequence, 10))
	}
	if headerBytes < 0 || headerBytes > len(whole) {
		return nil, nil, errPartsGone
	}
	header, err := nats.DecodeHeadersMsg(whole[:headerBytes])
	if err != nil {
		return nil, nil, errPartsGone
	}
	maps.Copy(header, h) // the server's headers, which stayed on the last message
	header[headerParts] = sequences
	return header, whole[headerBytes:], nil
}

// joinParts reassembles a delivery that came in parts. Those are in the work stream, where copies wait for their retry.
func (d *delivery) joinParts() error {
	s := d.session
	ctx, cancel := context.WithTimeout(context.Background(), s.conn.callTimeout)
	defer cancel()
	header, body, err := s.conn.readParts(ctx, s.names(), s.source.source, s.names().workStream(), d.raw.Header)
	switch {
	case errors.Is(err, errPartsGone):
		d.facts.Unreadable = err          // it is delivered all the same, marked as unreadable
		delete(d.raw.Header, headerParts) // it has no sequences, so dropParts must not see it
	case err != nil:
		return err
	default:
		d.raw = &nats.Msg{Subject: d.raw.Subject, Reply: d.raw.Reply, Header: header, Data: body, Sub: d.raw.Sub}
	}
	return nil
}

// dropParts removes the parts of a message that is gone, by the sequences that readParts has put into its headers h. It
// ignores failures, because a leftover part only wastes space.
func (c *conn) dropParts(stream string, h nats.Header) {
	for _, seq := range h[headerParts] {
		c.requests.send(deleteRequest(stream, seq), c.callTimeout, func(*nats.Msg, error) {})
	}
}

// deleteRequest deletes one message. no_erase spares the server overwriting its bytes on disk.
func deleteRequest(stream, seq string) outgoing {
	return &nats.Msg{Subject: apiPrefix + "STREAM.MSG.DELETE." + stream, Data: []byte(`{"seq":` + seq + `,"no_erase":true}`)}
}
