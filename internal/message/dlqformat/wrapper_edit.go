package dlqformat

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
)

// ErrOutsidePayload refuses an edit of which a replay would drop a part.
var ErrOutsidePayload = errors.New("that is part of the report of its failure, and a replay sends only the message inside")

// CheckEdit refuses an edit of a site's own wrapper if the service would not get what the edit shows.
func CheckEdit(was, now DeadLetter) error {
	if !sendsOnlyPayload(was) {
		if sendsOnlyPayload(now) && !NeedsPayloadField(was) {
			return errors.New("the message would then pass for a wrapper, and a replay would send only a part of it")
		}
		return nil
	}
	before := readWrapper(was)
	after := parseObject(now.Body)
	holder := before.payloadHolder()
	if !isWrapper(now) {
		// The body still has the wrapper's field for the payload, and the message itself had no field of that name.
		stillWrapped := after[holder] != nil && parseObject(before.unwrap().Body)[holder] == nil
		if stillWrapped {
			return errors.New("its wrapper would no longer be recognised, and a replay would send all of it: change only the message inside")
		}
		return nil // the bare message has replaced it
	}
	sent := []string{holder, "originalheaders", "headers", "originalkey", "key"}
	for name, value := range after {
		if !slices.Contains(sent, name) && !sameJSON(before.fields[name], value) {
			return ErrOutsidePayload
		}
	}
	return nil
}

func sendsOnlyPayload(l DeadLetter) bool {
	if !isWrapper(l) {
		return false
	}
	m := readWrapper(l).unwrap()
	return m.refusal == "" && !bytes.Equal(m.Body, l.Body)
}

// payloadHolder returns the name of the smallest field that contains the payload. The wrapper must have one.
func (w wrapper) payloadHolder() (holder string) {
	payload := w.payloadCandidates()[0].value
	for name, value := range w.fields {
		isSmallestSoFar := holder == "" || len(value) < len(w.fields[holder])
		if isSmallestSoFar && bytes.Contains(value, payload) {
			holder = name
		}
	}
	return holder
}

func sameJSON(a, b json.RawMessage) bool {
	var one, other any
	return decodeJSON(a, &one) && decodeJSON(b, &other) && reflect.DeepEqual(one, other)
}

// EncodedPayload returns the message that a site's own wrapper holds as a string, in base64 or as a Buffer, or nil.
func EncodedPayload(l DeadLetter) []byte {
	if !sendsOnlyPayload(l) {
		return nil
	}
	if body := readWrapper(l).unwrap().Body; !bytes.Contains(l.Body, body) {
		return body
	}
	return nil
}
