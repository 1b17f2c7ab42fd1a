package content

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
)

var decimalNumber = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,3})?$`)

// ParseNumber returns the exact value of a decimal number, or nil for other text. A float would not do, because it
// cannot tell 64-bit ids apart.
func ParseNumber(text string) *big.Rat {
	const maxLength = 1100 // a longer text counts as no number
	if len(text) > maxLength || !decimalNumber.MatchString(text) {
		return nil
	}
	number, _ := new(big.Rat).SetString(text)
	return number
}

func intValue(n int64) *Value   { return &Value{Kind: Number, Text: strconv.FormatInt(n, 10)} }
func uintValue(n uint64) *Value { return &Value{Kind: Number, Text: strconv.FormatUint(n, 10)} }

// floatValue returns the shortest text that gives the same float of 32 or 64 bits. NaN and the infinities become
// strings, because JSON has no numbers for them.
func floatValue(f float64, bits int) *Value {
	var number any = f
	switch {
	case math.IsNaN(f):
		return stringValue("NaN")
	case math.IsInf(f, 1):
		return stringValue("Infinity")
	case math.IsInf(f, -1):
		return stringValue("-Infinity")
	case bits == 32:
		number = float32(f)
	}
	text, _ := json.Marshal(number) // it is finite
	return &Value{Kind: Number, Text: string(text)}
}

func powerOfTen(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// A decimal beyond these limits would take too long to print.
const (
	maxDecimalBytes = 420
	maxDecimalScale = 1000
)

func isUsableScale(scale int) bool { return scale >= 0 && scale <= maxDecimalScale }

// decimalValue returns the decimal whose digits are in data, a big-endian integer in two's complement, and which has
// scale digits after the point. It returns nil for a negative scale, and beyond the limits above.
func decimalValue(data string, scale int) *Value {
	if len(data) > maxDecimalBytes || !isUsableScale(scale) {
		return nil
	}
	n := new(big.Int).SetBytes([]byte(data))
	if data != "" && data[0] >= 0x80 { // the sign bit is set, so subtract 2 to the power of the number of bits
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))))
	}
	return &Value{Kind: Number, Text: new(big.Rat).SetFrac(n, powerOfTen(scale)).FloatString(scale)}
}

// integerDigits returns the digits of a whole number, such as 1000 for 1e3 or 1000.0. It returns "" for any other
// value.
func (v *Value) integerDigits() string {
	if n := ParseNumber(v.Text); n != nil && n.IsInt() {
		return n.Num().String()
	}
	return ""
}

func (v *Value) asInt(bits int) (int64, error) {
	n, err := strconv.ParseInt(v.integerDigits(), 10, bits)
	if err != nil {
		return 0, fmt.Errorf("it must be a whole number of %d bits", bits)
	}
	return n, nil
}

func (v *Value) asUint(bits int) (uint64, error) {
	n, err := strconv.ParseUint(v.integerDigits(), 10, bits)
	if err != nil {
		return 0, fmt.Errorf("it must be a whole number of %d bits, and not negative", bits)
	}
	return n, nil
}

func (v *Value) isNaNOrInfinity() bool {
	return slices.Contains([]string{"NaN", "Infinity", "-Infinity"}, v.Text)
}

func (v *Value) asFloat(bits int) (float64, error) {
	f, err := strconv.ParseFloat(v.Text, bits)
	if err != nil {
		return 0, fmt.Errorf("it must be a number that fits a float of %d bits", bits)
	}
	return f, nil
}
