package jsonerror

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestCommonMistakesInJSONAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		" \n": "empty", `{"a":`: "in the middle", "{ // b\n}": "no comments", "{“a”:1}": "double quotes", "[1,\n]": "no comma",
		"{\u00a0}": "no-break", "{\x00}\x00": "UTF-8", "[1 2]": "invalid character",
	} {
		err := Explain([]byte(text), json.NewDecoder(strings.NewReader(text)).Decode(new(any)))
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
