package sidecar

import (
	"bytes"
	"encoding/json"
	"net/http"
)

// labelJSON gives a request without a content type that of its body, if that is a JSON object or array. Plain producers
// set none, and web frameworks then refuse the body, or hand their handler an empty one. A number or a quoted word
// may just as well be text, and strict JSON parsers refuse it.
func labelJSON(h http.Header, body []byte) {
	if h.Get("Content-Type") == "" && isJSONObjectOrArray(body) {
		h.Set("Content-Type", "application/json")
	}
}

func isJSONObjectOrArray(body []byte) bool {
	text := bytes.TrimLeft(body, " \t\r\n")
	return len(text) > 0 && (text[0] == '{' || text[0] == '[') && json.Valid(text)
}
