package dlqformat

import (
	"maps"
	"slices"
	"strings"
)

// DecodedHeaders returns the headers in the form that displays and filters need. Binary numbers, as Spring writes them
// on Kafka, become integers. Headers in Celery's envelope in the body are added, unless the message has one of that
// name. A replayed copy keeps the original bytes instead. The result may be the map headers itself.
func DecodedHeaders(headers map[string]any, body []byte) map[string]any {
	// additions starts with the envelope's headers, and then also gets the decoded numbers.
	additions := openCeleryEnvelope(body).headers()
	for name, value := range headers {
		delete(additions, name) // the message's own header wins over the envelope's
		if number, ok := decodeNumbers(name, value); ok {
			if additions == nil {
				additions = table{}
			}
			additions[name] = number
		}
	}
	if len(additions) == 0 {
		return headers
	}
	all := make(map[string]any, len(headers)+len(additions))
	maps.Copy(all, headers)
	maps.Copy(all, additions)
	return all
}

// numberSuffixes are the endings of the header names under which libraries of the JVM write binary numbers, as in
// kafka_dlt-original-offset.
var numberSuffixes = []string{"partition", "offset", "timestamp", "attempt", "attempts", "count", "retries"}

// decodeNumbers decodes a header's binary number. A repeated Kafka header is a list, whose items it decodes one by one.
// ok is false if it has found no binary number.
func decodeNumbers(name string, value any) (decoded any, ok bool) {
	switch value := value.(type) {
	case string:
		return binaryNumber(name, value)
	case []byte:
		return binaryNumber(name, value)
	case []any:
		list := slices.Clone(value)
		for i, item := range value {
			if number, isNumber := decodeNumbers(name, item); isNumber {
				list[i] = number
				ok = true
			}
		}
		return list, ok
	}
	return nil, false
}

// binaryNumber reads a big-endian int (4 bytes), a long (8), or a time in milliseconds as a BigInteger (6). To tell a
// number from text, it requires one of [numberSuffixes], and a first byte that is lower than a tab.
func binaryNumber[Bytes string | []byte](name string, value Bytes) (int64, bool) {
	hasSizeOfNumber := len(value) == 4 || len(value) == 6 || len(value) == 8
	if !hasSizeOfNumber || value[0] >= '\t' {
		return 0, false
	}
	name = strings.ToLower(name)
	hasNameOfNumber := slices.ContainsFunc(numberSuffixes, func(end string) bool { return strings.HasSuffix(name, end) })
	return bigEndian(string(value)), hasNameOfNumber
}
