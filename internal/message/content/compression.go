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

// maxDecodedBytes bounds the memory of a check. A body that unpacks to more is accepted.
const maxDecodedBytes = 16 << 20

// magicBytes are the first bytes of the formats that are not unpacked.
var magicBytes = map[string]string{"zstd": "\x28\xb5\x2f\xfd", "xz": "\xfd7zXZ", "zip": "PK"}

// decodeBody removes an encoding. If it cannot, but the body may be right, it returns false and no error.
func decodeBody(encoding string, body, original []byte) (plain []byte, readable bool, err error) {
	wrong := fmt.Errorf("the message is labelled %.60q, but the edited body is not encoded that way, so its consumer could not read it: "+
		"encode it first, and give that file with --body", encoding)
	switch r, err := decoder(encoding, body); {
	case encoding == "":
		return body, true, nil
	case err != nil, !bytes.HasPrefix(body, []byte(magicBytes[encoding])):
		return nil, false, wrong
	case r != nil:
		if plain, err = io.ReadAll(io.LimitReader(r, maxDecodedBytes)); err != nil {
			return nil, false, wrong
		}
		return plain, len(plain) < maxDecodedBytes, nil
	case magicBytes[encoding] == "" && !hasControls(original): // producers write all sorts of things there
		return body, true, nil
	case isPlainText(body):
		return nil, false, wrong
	}
	return nil, false, nil
}

// decoder returns nil for an encoding that the standard library cannot read.
func decoder(encoding string, body []byte) (r io.Reader, err error) {
	in := bytes.NewReader(body)
	switch encoding {
	case "gzip":
		r, err = gzip.NewReader(in)
	case "zlib":
		r, err = zlib.NewReader(in)
	case "deflate": // it is in use with and without zlib's header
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
