package dlqformat

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"io"
	"regexp"
)

// maxInflated is how much of a compressed body is searched for stamps. They come first.
const maxInflated = 16 << 10

var anyStamp = regexp.MustCompile(`Symfony\\+Component\\+Messenger\\+Stamp\\`)

// StuckCounter names the library that would drop a copy of l if it failed again, because a replay cannot reach its count of
// retries. Otherwise it returns "". That is Symfony with a site's own serializer.
func StuckCounter(l DeadLetter) string {
	h := table(l.Headers)
	if _, readable := symfony.read(l); readable {
		return ""
	}
	if death := lastDeath(h); death != nil {
		if symfonyDelay.MatchString(death.text("queue")) {
			return symfony.name
		}
		if death.text("reason") != "expired" { // the broker would dead-letter it again
			return ""
		}
	}
	hidden := hidesStamps(l.Body)
	for name := range h {
		hidden = hidden || hidesStamps([]byte(h.text(name)))
	}
	if hidden && parseEnvelope(l.Body, nil) == nil {
		return symfony.name
	}
	return ""
}

// hidesStamps looks through base64 and compression.
func hidesStamps(data []byte) bool {
	decoded, _ := base64.StdEncoding.AppendDecode(nil, data[:min(len(data), maxInflated)]) // it returns what it can read
	return anyStamp.Match(decoded) || anyStamp.Match(inflate(decoded)) || anyStamp.Match(inflate(data))
}

// inflate returns the beginning of compressed data, or nil.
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
	start, _ := io.ReadAll(io.LimitReader(r, maxInflated)) // the data may be cut
	return start
}
