package content

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"golang.org/x/text/encoding/charmap"
)

// avroWriter encodes an edited tree as Avro, whose encoding avro.go describes. In its methods, now is the value to
// write, and was is that value before the edit, or nil. An unchanged value keeps its original bytes.
type avroWriter struct {
	valueCounter // also bounds the work on nested unions, whose branches are tried one by one
	out          []byte
	// inDefault is true while a missing field's default is written. A schema gives the default of a decimal as its raw
	// bytes, and not as a number.
	inDefault bool
	// wasIsGuess is true within a changed item of a list whose items may have moved. was is then merely the most similar
	// original item, so its branch must not decide which record of a union is meant.
	wasIsGuess bool
}

func (w *avroWriter) long(n int) { w.out = binary.AppendVarint(w.out, int64(n)) }

func (w *avroWriter) text(text string) {
	w.long(len(text))
	w.out = append(w.out, text...)
}

func (w *avroWriter) value(t *avroType, was, now *Value, depth int) error {
	if t.kind == "union" {
		return w.union(t, was, now, depth)
	}
	if err := w.countValue(depth); err != nil {
		return err
	}
	if unchanged(was, now) {
		w.out = append(w.out, was.raw...)
		return nil
	}
	switch t.kind {
	case "record":
		return w.record(t, was, now, depth)
	case "array":
		return w.block(List, t.items, was, now, depth)
	case "map":
		return w.block(Object, t.items, was, now, depth)
	}
	return w.scalar(t, now)
}

// union writes the index of a branch, and then the value. The JSON does not show the branch, so union tries one after
// another, beginning with the value's former one. An edit can also name a branch, as in {"string":"x"}.
func (w *avroWriter) union(t *avroType, was, now *Value, depth int) error {
	// Without a former branch to go by, refuse to guess which of several records is meant.
	if was == nil || was.Kind == Null || w.wasIsGuess {
		if fitting := w.fittingRecords(t, now, depth); len(fitting) > 1 {
			return fmt.Errorf(`it fits the types %.200s, so name one, as in {%q: {…}}`, strings.Join(fitting, " and "), fitting[0])
		}
	}
	start := len(w.out)
	var firstErr error
	for _, attempt := range t.branchesToTry(was, now) {
		w.out = w.out[:start] // drop the output of a failed attempt
		w.long(attempt.index)
		branch := t.branches[attempt.index]
		former := was
		if was != nil && was.Branch != branch.name {
			former = nil // the original bytes belong to another type
		}
		err := w.value(branch, former, attempt.value, depth)
		if err == nil {
			return nil
		}
		if branch.kind != "null" { // "it must be null" would hide why the value does not fit the other branches
			firstErr = cmp.Or(firstErr, err)
		}
	}
	return cmp.Or(firstErr, errors.New("it must be null"))
}

// fittingRecords returns the names of the records in the union t that could hold now. It returns nil if t has fewer
// than two records. It writes each on trial, and drops the output.
func (w *avroWriter) fittingRecords(t *avroType, now *Value, depth int) (names []string) {
	records := slices.DeleteFunc(slices.Clone(t.branches), func(branch *avroType) bool { return branch.kind != "record" })
	if len(records) < 2 {
		return nil
	}
	start := len(w.out)
	for _, branch := range records {
		if err := w.value(branch, nil, now, depth); err == nil {
			names = append(names, branch.name)
		}
		w.out = w.out[:start]
	}
	return names
}

// unionAttempt is a value to try with the branch at index.
type unionAttempt struct {
	index int
	value *Value
}

// branchesToTry returns the ways to write now as the union t, in the order in which to try them: the former branch, a
// branch that now names as its only member, and then the others.
func (t *avroType) branchesToTry(was, now *Value) []unionAttempt {
	var former, named, others []unionAttempt
	for i, branch := range t.branches {
		if inner := now.Member(branch.name); inner != nil && len(now.Children) == 1 {
			named = append(named, unionAttempt{i, inner})
		}
		if was != nil && was.Branch == branch.name {
			former = append(former, unionAttempt{i, now})
		} else {
			others = append(others, unionAttempt{i, now})
		}
	}
	return slices.Concat(former, named, others)
}

func (w *avroWriter) record(t *avroType, was, now *Value, depth int) error {
	if err := now.mustBe(Object); err != nil {
		return err
	}
	for _, member := range now.Children {
		if !slices.ContainsFunc(t.fields, func(f avroField) bool { return f.name == member.Name }) {
			return inField(member.Name, errNoSuchField)
		}
	}
	for _, field := range t.fields {
		if err := w.field(field, was.Member(field.name), now.Member(field.name), depth+1); err != nil {
			return inField(field.name, err)
		}
	}
	return nil
}

// field writes one field of a record. If the edit lacks it, field writes its default, or else null.
func (w *avroWriter) field(f avroField, was, now *Value, depth int) error {
	if now != nil {
		return w.value(f.fieldType, was, now, depth)
	}
	outerInDefault := w.inDefault
	w.inDefault = true
	err := w.value(f.fieldType, nil, cmp.Or(f.defaultValue, nullValue()), depth)
	w.inDefault = outerInDefault
	if err != nil {
		return errors.New("it is missing, and has no default")
	}
	return nil
}

// block writes an array or a map as a single block: the count, the items, and a count of 0 as the end.
func (w *avroWriter) block(kind Kind, items *avroType, was, now *Value, depth int) error {
	if err := now.mustBe(kind); err != nil {
		return err
	}
	if len(now.Children) > 0 {
		w.long(len(now.Children))
	}
	outerIsGuess := w.wasIsGuess
	defer func() { w.wasIsGuess = outerIsGuess }()
	mayHaveMoved := kind == List && !changesOneItem(was.childrenOf(List), now.Children)
	for i, former := range formerChildren(was, now) {
		item := now.Children[i]
		w.wasIsGuess = outerIsGuess || (mayHaveMoved && !unchanged(former, item))
		if kind == Object {
			w.text(item.Name)
		}
		if err := w.value(items, former, item, depth+1); err != nil {
			return inField(cmp.Or(item.Name, fmt.Sprint(i)), err)
		}
	}
	w.long(0)
	return nil
}

// changesOneItem reports whether an edit has kept a list's length, and changed at most one of its items.
func changesOneItem(was, now []*Value) bool {
	if len(was) != len(now) {
		return false
	}
	changed := 0
	for i := range was {
		if !unchanged(was[i], now[i]) {
			changed++
		}
	}
	return changed <= 1
}

func (w *avroWriter) scalar(t *avroType, v *Value) error {
	switch t.kind {
	case "boolean":
		w.out, _ = binary.Append(w.out, binary.LittleEndian, v.Text == "true") // one byte, 0 or 1; this cannot fail
		return v.mustBe(Bool)
	case "int", "long":
		n, err := t.integerOf(v)
		w.out = binary.AppendVarint(w.out, n)
		return err
	case "float", "double":
		return w.float(t, v)
	case "string":
		w.text(v.Text)
		return v.mustBe(String)
	case "bytes", "fixed":
		return w.bytes(t, v)
	case "enum":
		i := slices.Index(t.symbols, v.Text)
		if i < 0 {
			return fmt.Errorf("it must be one of %.200s", strings.Join(t.symbols, ", "))
		}
		w.long(i)
		return v.mustBe(String)
	}
	return v.mustBe(Null)
}

func (w *avroWriter) float(t *avroType, v *Value) error {
	if err := v.mustBe(Number); err != nil && !v.isNaNOrInfinity() { // JSON has NaN and infinity only as strings
		return err
	}
	if t.kind == "float" {
		f, err := v.asFloat(32)
		w.out = binary.LittleEndian.AppendUint32(w.out, math.Float32bits(float32(f)))
		return err
	}
	f, err := v.asFloat(64)
	w.out = binary.LittleEndian.AppendUint64(w.out, math.Float64bits(f))
	return err
}

func (w *avroWriter) bytes(t *avroType, v *Value) error {
	data, err := t.bytesOf(v)
	if w.inDefault && v.Kind == String { // a default gives the bytes themselves, whatever the logical type
		data, err = charmap.ISO8859_1.NewEncoder().Bytes([]byte(v.Text))
	}
	switch {
	case err != nil:
		return err
	case t.kind == "bytes":
		w.long(len(data))
	case len(data) != t.size: // a fixed is written without a length
		return fmt.Errorf("it must have %d bytes", t.size)
	}
	w.out = append(w.out, data...)
	return nil
}
