package dlqformat

import (
	"encoding/base64"
	"strings"
	"unicode/utf8"
)

// BinaryKeyPrefix begins a Kafka key that Holdfast has encoded. Keys go into logs, JSON and databases as strings, and
// bytes that are not text would be damaged there.
const BinaryKeyPrefix = "base64:"

// KafkaEmptyKey is set in a stored message's Native map (the driver's own data) if the record's key is empty, but not
// null.
const KafkaEmptyKey = "empty-key"

// KafkaKeyText returns the bytes of a key as a safe string: as they are, or in base64 after [BinaryKeyPrefix].
func KafkaKeyText(key string) string {
	isText := utf8.ValidString(key) && !strings.Contains(key, "\x00")
	if isText && !strings.HasPrefix(key, BinaryKeyPrefix) { // a text with the prefix would be taken for an encoded key
		return key
	}
	return BinaryKeyPrefix + base64.StdEncoding.EncodeToString([]byte(key))
}
