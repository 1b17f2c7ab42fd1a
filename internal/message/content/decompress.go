package content

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
)

const gzipMagic = "\x1f\x8b\x08"

// zlibHeaders are the first two bytes that zlib writes with its default window size, one for each of its four groups of
// compression levels.
var zlibHeaders = []string{"x\x01", "x\x9c", "x\xda", "x^"}

// compressionOf returns the name of a body's compression, or "" if it has none that [Decode] can unpack. It goes by the
// first bytes, because the declared content encoding is often missing.
func compressionOf(body []byte, declared string) string {
	starts := func(prefix string) bool { return bytes.HasPrefix(body, []byte(prefix)) }
	switch {
	case starts(gzipMagic):
		return "gzip"
	case starts(magicBytes["zstd"]):
		return "zstd"
	case slices.ContainsFunc(zlibHeaders, starts) && !isPlainText(body): // a text may begin with "x^" too
		return "zlib"
	case declared == "deflate" && !isPlainText(body): // raw deflate has no header
		return declared
	}
	return ""
}

func (b *Body) decompress(declared string) error {
	name := compressionOf(b.Text, declared)
	if name == "" {
		return nil
	}
	plain, err := unpack(name, b.Text)
	if err != nil {
		return fmt.Errorf("it cannot be unpacked as %s: %w", name, err)
	}
	b.addLayer(name, plain, func(text []byte) ([]byte, error) { return pack(name, text) })
	return nil
}

func unpack(name string, body []byte) ([]byte, error) {
	if name == "zstd" {
		r, err := zstd.NewReader(bytes.NewReader(body), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDecodedBytes))
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return inputfile.ReadAll(r, maxDecodedBytes)
	}
	r, err := stdlibUnpacker(name, body)
	if err != nil {
		return nil, err
	}
	return inputfile.ReadAll(r, maxDecodedBytes)
}

func pack(name string, text []byte) (_ []byte, err error) {
	var out bytes.Buffer
	var w io.WriteCloser
	switch name {
	case "gzip":
		w = gzip.NewWriter(&out)
	case "zlib":
		w = zlib.NewWriter(&out)
	case "deflate":
		w, err = flate.NewWriter(&out, flate.DefaultCompression)
	default: // zstd
		// With a single segment, the frame states its unpacked size.
		z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithSingleSegment(true))
		if err != nil {
			return nil, err
		}
		return z.EncodeAll(text, nil), z.Close()
	}
	if err != nil {
		return nil, err
	}
	_, err = w.Write(text)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
