package content

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
)

// amqpValueSection begins the body of an AMQP 1.0 message that has a typed value instead of plain data. The value
// follows as a type code, a length and its bytes.
var amqpValueSection = []byte{0x00, 0x53, 0x77}

// Type codes of AMQP 1.0. The length after such a code has one byte, or four if the code has the bit amqpLongLengthBit.
const (
	amqpBinary        = 0xa0
	amqpString        = 0xa1
	amqpLongLengthBit = 0x10
)

var errAMQPValue = errors.New("it is a value of AMQP 1.0 other than a string or bytes")

// readAMQPValue decodes a body that RabbitMQ has left in the encoding of AMQP 1.0, if its value is a string or bytes.
func (b *Body) readAMQPValue() error {
	value, isValue := bytes.CutPrefix(b.Text, amqpValueSection)
	if !isValue || len(value) < 2 {
		return errAMQPValue
	}
	const longHeaderBytes = 1 + 4 // the code, and a length of four bytes
	kind := value[0] &^ amqpLongLengthBit
	size := int(value[1])
	data := value[2:]
	if value[0]&amqpLongLengthBit != 0 && len(value) >= longHeaderBytes {
		size = int(binary.BigEndian.Uint32(value[1:]))
		data = value[longHeaderBytes:]
	}
	isStringOrBytes := kind == amqpString || kind == amqpBinary
	if !isStringOrBytes || size != len(data) {
		return errAMQPValue
	}
	b.addLayer("AMQP 1.0", data, func(text []byte) ([]byte, error) {
		// The long form holds a text of any length.
		codeAndLength := binary.BigEndian.AppendUint32([]byte{kind | amqpLongLengthBit}, uint32(len(text)))
		return slices.Concat(amqpValueSection, codeAndLength, text), nil
	})
	return nil
}
