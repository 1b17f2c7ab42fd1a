package content

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"time"
	"uuid"

	"golang.org/x/text/encoding/charmap"
)

// Avro's logical types give a plain type a meaning: a long may be a timestamp, and bytes may be a decimal or a UUID.
// This file converts such values to the text that people read, and converts an edited text back.

// avroTime is a logical type that counts units since 1970, or since midnight.
type avroTime struct {
	unit   time.Duration
	layout string
}

const (
	clockLayout = "15:04:05.999999999"
	localLayout = time.DateOnly + "T" + clockLayout
)

// avroTimes has the logical types for times, by the pair of their plain type and their logicalType.
var avroTimes = map[[2]string]avroTime{
	{"int", "date"}:                    {24 * time.Hour, time.DateOnly},
	{"int", "time-millis"}:             {time.Millisecond, clockLayout},
	{"long", "time-micros"}:            {time.Microsecond, clockLayout},
	{"long", "timestamp-millis"}:       {time.Millisecond, time.RFC3339Nano},
	{"long", "timestamp-micros"}:       {time.Microsecond, time.RFC3339Nano},
	{"long", "timestamp-nanos"}:        {time.Nanosecond, time.RFC3339Nano},
	{"long", "local-timestamp-millis"}: {time.Millisecond, localLayout},
	{"long", "local-timestamp-micros"}: {time.Microsecond, localLayout},
	{"long", "local-timestamp-nanos"}:  {time.Nanosecond, localLayout},
}

func (a avroTime) timeOf(units int64) time.Time {
	if a.unit > time.Second { // days
		return time.Unix(units*int64(a.unit/time.Second), 0).UTC()
	}
	perSecond := int64(time.Second / a.unit)
	seconds, nanos := units/perSecond, units%perSecond*int64(a.unit)
	return time.Unix(seconds, nanos).UTC()
}

// unitsOf is the reverse of timeOf. It drops a fraction of a unit.
func (a avroTime) unitsOf(at time.Time) int64 {
	if a.unit > time.Second { // days
		return at.Unix() / int64(a.unit/time.Second)
	}
	perSecond := int64(time.Second / a.unit)
	return at.Unix()*perSecond + int64(at.Nanosecond())/int64(a.unit)
}

// parse returns the number of units for the text of a time. It does not round.
func (a avroTime) parse(text string) (int64, error) {
	at, err := time.Parse(a.layout, text)
	if err != nil {
		return 0, fmt.Errorf("it must be written like %s", time.Date(2026, 12, 17, 8, 30, 0, 0, time.UTC).Format(a.layout))
	}
	if a.layout == clockLayout {
		at = at.AddDate(1970, 0, 0) // a time of day is parsed into the year 0, and must count from the epoch
	}
	n := a.unitsOf(at)
	if !a.timeOf(n).Equal(at) {
		return 0, fmt.Errorf("it cannot be stored in steps of %v", a.unit)
	}
	return n, nil
}

// integerValue returns an int or a long, as a text if it is a time. A time stays a number if its text could not be
// parsed back, as in the year 50000.
func (t *avroType) integerValue(n int64) *Value {
	v := intValue(n)
	if timeType, isTime := avroTimes[[2]string{t.kind, t.logical}]; isTime {
		text := timeType.timeOf(n).Format(timeType.layout)
		if again, err := timeType.parse(text); err == nil && again == n {
			return &Value{Kind: String, Text: text, Encoded: v.Text}
		}
	}
	return v
}

// integerOf is the reverse of integerValue. A time may be given as its text or as its number.
func (t *avroType) integerOf(v *Value) (int64, error) {
	if timeType, isTime := avroTimes[[2]string{t.kind, t.logical}]; isTime && v.Kind != Number {
		return timeType.parse(v.Text)
	}
	if err := v.mustBe(Number); err != nil {
		return 0, err
	}
	if t.kind == "int" {
		return v.asInt(32)
	}
	return v.asInt(64)
}

func unreadableValue(data string) *Value {
	return &Value{Kind: Unreadable, Text: base64.StdEncoding.EncodeToString([]byte(data))}
}

// isUUID reports whether t is a UUID that is stored as 16 fixed bytes.
func (t *avroType) isUUID() bool { return t.logical == "uuid" && t.size == 16 }

// bytesValue returns a value of the type bytes or fixed. Bytes without a logical type are shown with one Latin-1
// character for each, as in Avro's own JSON.
func (t *avroType) bytesValue(data string) *Value {
	switch {
	case t.logical == "decimal":
		if v := decimalValue(data, t.scale); v != nil {
			return v
		}
		return unreadableValue(data)
	case t.logical == "big-decimal":
		return unreadableValue(data)
	case t.isUUID() && len(data) == t.size:
		return stringValue(uuid.UUID([]byte(data)).String())
	}
	text, _ := charmap.ISO8859_1.NewDecoder().String(data) // every byte has a character
	v := stringValue(text)
	if text != data && isPlainText([]byte(data)) {
		v.Encoded = data // the bytes are UTF-8, which Latin-1 garbles
	}
	return v
}

// bytesOf is the reverse of bytesValue.
func (t *avroType) bytesOf(v *Value) ([]byte, error) {
	switch {
	case t.logical == "decimal":
		return t.decimalOf(v)
	case t.logical == "big-decimal":
		return nil, errUnreadableEdit
	case t.isUUID():
		data, err := hex.DecodeString(strings.ReplaceAll(v.Text, "-", ""))
		if err != nil {
			return nil, errors.New("it must be a UUID")
		}
		return data, nil
	}
	data, err := charmap.ISO8859_1.NewEncoder().Bytes([]byte(v.Text))
	if err != nil {
		return nil, errors.New(`it has bytes: write each as a character up to \u00ff`)
	}
	return data, v.mustBe(String)
}

// decimalOf encodes a decimal: its digits without the point, as a big-endian integer in two's complement. It refuses a
// number that it would have to round.
func (t *avroType) decimalOf(v *Value) ([]byte, error) {
	number := ParseNumber(v.Text)
	if number == nil || !isUsableScale(t.scale) {
		return nil, errors.New("it must be a decimal number")
	}
	number.Mul(number, new(big.Rat).SetInt(powerOfTen(t.scale)))
	unscaled := number.Num()
	digits := len(new(big.Int).Abs(unscaled).String())
	if !number.IsInt() || digits > t.precision {
		return nil, fmt.Errorf("it has at most %d digits before the point, and %d after it", t.precision-t.scale, t.scale)
	}
	return twosComplement(unscaled, t.size), nil
}

// twosComplement returns n in big-endian two's complement, in at least minBytes.
func twosComplement(n *big.Int, minBytes int) []byte {
	if n.Sign() >= 0 {
		size := n.BitLen()/8 + 1 // leaves room for the sign bit
		return n.FillBytes(make([]byte, max(minBytes, size)))
	}
	// FillBytes ignores the sign. So encode ^n, which is not negative, and invert its bits.
	data := twosComplement(new(big.Int).Not(n), minBytes)
	for i := range data {
		data[i] = ^data[i]
	}
	return data
}
