package typed

import (
	"errors"
	"math"
	"reflect"
	"strconv"
	"strings"
)

// Decimal is a number of AMQP's for which Go has no type: Value, with Scale digits after the point. A
// driver's own type for it has the same fields.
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
	whole, behind, _ := strings.Cut(text, ".")
	if len(behind) > math.MaxUint8 {
		return Decimal{}, errors.New("no decimal has that many digits after the point")
	}
	value, err := strconv.ParseInt(whole+behind, 10, 32)
	return Decimal{Scale: uint8(len(behind)), Value: int32(value)}, err
}
