package dlqformat

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
)

// An operator can edit a dead letter before a replay. For a wrapper (a JSON report of the failure, with the message
// inside), the editor shows the whole report, but the replay sends only the message.

// ErrOutsidePayload refuses an edit that changes a part of a wrapper which a replay does not send.
var ErrOutsidePayload = errors.New("that is part of the report of its failure, and a replay sends only the message inside")

// CheckEdit refuses an edit if the consumer would not get what the editor shows. was and now are the dead letter before
// and after the edit. The edit must not change a wrapper outside its message, make a wrapper unrecognisable, or make an
// ordinary message look like a wrapper.
func CheckEdit(was, now DeadLetter) error {
	if !sendsOnlyPayload(was) {
		// An edit may turn an unclear wrapper into a clear one, but not an ordinary message into a wrapper.
		if sendsOnlyPayload(now) && !NeedsPayloadField(was) {
			return errors.New("the message would then pass for a wrapper, and a replay would send only a part of it")
		}
		return nil
	}
	oldWrapper := readWrapper(was)
	newFields := parseObject(now.Body)
	payloadName := oldWrapper.payloadFieldName()
	if !isWrapper(now) {
		// The body still has the wrapper's field for the payload, and the message itself had no field of that name.
		stillWrapped := newFields[payloadName] != nil && parseObject(oldWrapper.unwrap().Body)[payloadName] == nil
		if stillWrapped {
			return errors.New("its wrapper would no longer be recognised, and a replay would send all of it: change only the message inside")
		}
		return nil // the edit has replaced the wrapper with the bare message
	}
	fieldsThatReplaySends := []string{payloadName, "originalheaders", "headers", "originalkey", "key"}
	for name, value := range newFields {
		if !slices.Contains(fieldsThatReplaySends, name) && !sameJSON(oldWrapper.fields[name], value) {
			return ErrOutsidePayload
		}
	}
	return nil
}

// sendsOnlyPayload reports whether l is a wrapper from which a replay extracts the message.
func sendsOnlyPayload(l DeadLetter) bool {
	if !isWrapper(l) {
		return false
	}
	inner := readWrapper(l).unwrap()
	return inner.refusal == "" && !bytes.Equal(inner.Body, l.Body)
}

// payloadFieldName returns the name of the top-level field that holds the payload, which may be nested in it. It takes
// the smallest field that contains the payload's bytes. The wrapper must have a payload.
func (w wrapper) payloadFieldName() (holder string) {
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

// EncodedPayload returns the message inside a wrapper if its bytes do not appear in the body as they are: it is an
// escaped string, base64 or a Node.js Buffer. Otherwise it returns nil.
func EncodedPayload(l DeadLetter) []byte {
	if !sendsOnlyPayload(l) {
		return nil
	}
	if body := readWrapper(l).unwrap().Body; !bytes.Contains(l.Body, body) {
		return body
	}
	return nil
}
