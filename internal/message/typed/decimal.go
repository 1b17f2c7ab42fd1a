package typed

import (
	"errors"
	"math"
	"reflect"
	"strconv"
	"strings"
)

// Decimal is AMQP's decimal number, for which Go has no type: Value, with Scale digits after the point. The AMQP
// client's own type has the same fields, so reflection can convert it to this one.
type Decimal struct {
	Scale uint8
	Value int32
}

var decimalType = reflect.TypeFor[Decimal]()

// String keeps the scale: 1.50 is not 1.5.
func (d Decimal) String() string {
	digits, minus := strings.CutPrefix(strconv.Itoa(int(d.Value)), "-")
	if scale := int(d.Scale); scale > 0 {
		digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	}
	if minus {
		digits = "-" + digits
	}
	return digits
}

// MarshalText implements [encoding.TextMarshaler].
func (d Decimal) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

func parseDecimal(text string) (Decimal, error) {
	whole, fraction, _ := strings.Cut(text, ".")
	if len(fraction) > math.MaxUint8 {
		return Decimal{}, errors.New("no decimal has that many digits after the point")
	}
	value, err := strconv.ParseInt(whole+fraction, 10, 32)
	return Decimal{Scale: uint8(len(fraction)), Value: int32(value)}, err
}
