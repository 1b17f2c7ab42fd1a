package dlqformat

import (
	"encoding/base64"
	"strings"
	"unicode/utf8"
)

// BinaryKeyPrefix marks a Kafka key that is not text. Origin.Key goes into logs, JSON and databases, which would damage it.
const BinaryKeyPrefix = "base64:"

// KafkaEmptyKey is the driver's field of a record whose key is empty, but not null.
const KafkaEmptyKey = "empty-key"

// KafkaKeyText returns the bytes of a key as Origin.Key has them.
func KafkaKeyText(key string) string {
	isText := utf8.ValidString(key) && !strings.Contains(key, "\x00")
	if isText && !strings.HasPrefix(key, BinaryKeyPrefix) { // a text with the prefix would be taken for an encoded key
		return key
	}
	return BinaryKeyPrefix + base64.StdEncoding.EncodeToString([]byte(key))
}
