package dlqformat

import (
	"maps"
	"slices"
	"strings"
)

// DecodedHeaders returns the headers as their library means them: with numbers in the place of binary ones, and with those
// that an envelope in the body carries. It is for reading; a copy keeps the bytes. The result may be headers itself.
func DecodedHeaders(headers map[string]any, body []byte) map[string]any {
	decoded := openCeleryEnvelope(body).headers()
	for name, value := range headers {
		delete(decoded, name)
		if number, ok := decodeNumbers(name, value); ok {
			if decoded == nil {
				decoded = table{}
			}
			decoded[name] = number
		}
	}
	if len(decoded) == 0 {
		return headers
	}
	all := make(map[string]any, len(headers)+len(decoded))
	maps.Copy(all, headers)
	maps.Copy(all, decoded)
	return all
}

// numberNames end the names of the headers in which libraries of the JVM write binary numbers.
var numberNames = []string{"partition", "offset", "timestamp", "attempt", "attempts", "count", "retries"}

// decodeNumbers also reads a repeated header.
func decodeNumbers(name string, value any) (decoded any, ok bool) {
	switch value := value.(type) {
	case string:
		return binaryNumber(name, value)
	case []byte:
		return binaryNumber(name, value)
	case []any:
		list := slices.Clone(value)
		for i, item := range value {
			if number, is := decodeNumbers(name, item); is {
				list[i] = number
				ok = true
			}
		}
		return list, ok
	}
	return nil, false
}

// binaryNumber reads an int, a long, or the six bytes of a time as a BigInteger. No text begins as they do.
func binaryNumber[Bytes string | []byte](name string, value Bytes) (int64, bool) {
	hasSizeOfNumber := len(value) == 4 || len(value) == 6 || len(value) == 8
	if !hasSizeOfNumber || value[0] >= '\t' {
		return 0, false
	}
	name = strings.ToLower(name)
	hasNameOfNumber := slices.ContainsFunc(numberNames, func(end string) bool { return strings.HasSuffix(name, end) })
	return bigEndian(string(value)), hasNameOfNumber
}
