package typed

import (
	"encoding/json"
	"maps"
	"strings"
	"unicode/utf8"
)

// A program in another language gets each header as text, and a row of the outbox has only text. A header that such a
// program passes on must still arrive as it came: as bytes, a number or a repeated header. So its value travels beside
// its text, in a second header, until the message is published.

// CarrierPrefix and a header's name make the name of the header that carries its value.
const CarrierPrefix = "x-holdfast-typed-"

// Carry returns the text of the header that carries a value. isNeeded is false for a text that every database stores.
func Carry(value any) (carried string, isNeeded bool) {
	if text, isString := value.(string); isString && utf8.ValidString(text) && !strings.ContainsRune(text, 0) {
		return "", false
	}
	encoded, _ := json.Marshal(Of(value)) // JSON can encode every Value
	return string(encoded), true
}

// Restore replaces each carrier with the header that it carries. One that it cannot read stays as it is.
func Restore(headers map[string]any) {
	var restored map[string]any // added afterwards, so that the loop does not visit them
	for carrierName, carrierValue := range headers {
		name, isCarrier := strings.CutPrefix(carrierName, CarrierPrefix)
		text, isText := carrierValue.(string)
		var raw rawValue
		if !isCarrier || !isText || name == "" || json.Unmarshal([]byte(text), &raw) != nil {
			continue
		}
		value, err := raw.value()
		if err != nil {
			continue
		}
		if restored == nil {
			restored = map[string]any{}
		}
		restored[name] = value
		delete(headers, carrierName)
	}
	maps.Copy(headers, restored)
}
