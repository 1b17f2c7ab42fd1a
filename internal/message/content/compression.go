package content

import (
	"bytes"
	"compress/bzip2"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"fmt"
	"io"
)

// This file has the compression side of [Check]: an edited body must be encoded as its message declares. decompress.go
// has the compressions that [Decode] removes.

// maxDecodedBytes bounds the memory for one unpacked or decoded body. [Decode] reports a larger body as a problem, and
// [Check] accepts it unchecked.
const maxDecodedBytes = 16 << 20

// magicBytes are the first bytes of the compressions that [Check] recognises without unpacking them.
var magicBytes = map[string]string{"zstd": "\x28\xb5\x2f\xfd", "xz": "\xfd7zXZ", "zip": "PK"}

// unpackForCheck removes the declared encoding from an edited body, and returns an error if the body is not encoded
// that way. readable is false, without an error, if the body may be right but its content cannot be checked.
func unpackForCheck(encoding string, body, original []byte) (plain []byte, readable bool, err error) {
	errNotEncoded := fmt.Errorf("the message is labelled %.60q, but the edited body is not encoded that way, so its consumer could not read it: "+
		"encode it first, and give that file with --body", encoding)
	unpacker, err := stdlibUnpacker(encoding, body)
	lacksMagic := !bytes.HasPrefix(body, []byte(magicBytes[encoding])) // false for an encoding that has no magic bytes
	switch {
	case encoding == "":
		return body, true, nil
	case err != nil, lacksMagic:
		return nil, false, errNotEncoded
	case unpacker != nil:
		if plain, err = io.ReadAll(io.LimitReader(unpacker, maxDecodedBytes)); err != nil {
			return nil, false, errNotEncoded
		}
		isComplete := len(plain) < maxDecodedBytes
		return plain, isComplete, nil
	case magicBytes[encoding] == "" && !hasControlChars(original):
		// The encoding is unknown and the original is text, so ignore it. Producers put all sorts of words there.
		return body, true, nil
	case isPlainText(body):
		// The encoding is a binary one that is not unpacked here, such as snappy. Plain text cannot be its output.
		return nil, false, errNotEncoded
	}
	return nil, false, nil // the body is binary, so it may well be in that encoding
}

// stdlibUnpacker returns a reader of the unpacked body, or nil if the standard library cannot read this encoding.
func stdlibUnpacker(encoding string, body []byte) (r io.Reader, err error) {
	in := bytes.NewReader(body)
	switch encoding {
	case "gzip":
		r, err = gzip.NewReader(in)
	case "zlib":
		r, err = zlib.NewReader(in)
	case "deflate": // producers use this name both with and without zlib's header
		if r, err = zlib.NewReader(in); err != nil {
			r = flate.NewReader(bytes.NewReader(body))
			err = nil
		}
	case "bzip2", "bz2":
		r = bzip2.NewReader(in)
	case "base64":
		r = base64.NewDecoder(base64.StdEncoding, in)
	}
	return r, err
}
