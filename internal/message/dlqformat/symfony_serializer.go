package dlqformat

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"io"
	"regexp"
)

// maxSearchedBytes is how many bytes of an encoded or compressed body are searched for stamps. The stamps come first in
// a body.
const maxSearchedBytes = 16 << 10

// anyStamp matches the namespace of Symfony's stamps, however often its backslashes are escaped.
var anyStamp = regexp.MustCompile(`Symfony\\+Component\\+Messenger\\+Stamp\\`)

// StuckCounter names the library whose retry count a replay cannot reset in l, or returns "". That library would drop
// the copy if it failed again.
//
// The one such case is Symfony Messenger with a user's own serializer, which hides the stamps that hold the count.
// There are two signs of it: the message last waited in a delay queue of Symfony, or a stamp shows behind base64 or
// compression.
func StuckCounter(l DeadLetter) string {
	h := table(l.Headers)
	if _, readable := symfony.read(l); readable {
		return ""
	}
	if death := lastDeath(h); death != nil {
		if symfonyDelay.MatchString(death.text("queue")) {
			return symfony.name
		}
		if death.text("reason") != "expired" { // the broker has dead-lettered it, and would do so with a copy too
			return ""
		}
	}
	hidden := hidesStamps(l.Body)
	for name := range h {
		hidden = hidden || hidesStamps([]byte(h.text(name)))
	}
	if hidden && parseEnvelope(l.Body, nil) == nil { // the default serializer uses base64 too, but its body can be read
		return symfony.name
	}
	return ""
}

// hidesStamps reports whether data has a stamp of Symfony behind base64, compression or both.
func hidesStamps(data []byte) bool {
	// On an error, AppendDecode still returns what it has decoded so far.
	decoded, _ := base64.StdEncoding.AppendDecode(nil, data[:min(len(data), maxSearchedBytes)])
	return anyStamp.Match(decoded) || anyStamp.Match(inflate(decoded)) || anyStamp.Match(inflate(data))
}

// inflate returns the beginning of data after decompression, or nil if data is neither gzip nor zlib.
func inflate(data []byte) []byte {
	gzipMagic, zlibMagic := []byte{0x1f, 0x8b}, []byte{0x78}
	var r io.Reader
	var err error
	switch {
	case bytes.HasPrefix(data, gzipMagic):
		r, err = gzip.NewReader(bytes.NewReader(data))
	case bytes.HasPrefix(data, zlibMagic):
		r, err = zlib.NewReader(bytes.NewReader(data))
	}
	if r == nil || err != nil {
		return nil
	}
	start, _ := io.ReadAll(io.LimitReader(r, maxSearchedBytes)) // an error is expected if the caller has cut data
	return start
}
