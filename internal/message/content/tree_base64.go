package content

import (
	"cmp"
	"encoding/base64"
	"errors"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/formats"
)

// minBase64Length keeps a short word or id from being taken for Base64.
const minBase64Length = 8

// ErrNotOpened means that some Base64, or a document within a string, was left as it is.
var ErrNotOpened = errors.New("a part of it in Base64 is damaged, too large, or has too many layers")

// OpenedTree is [Body.Tree] for a caller that must not overlook a value, as an erasure. It also decodes each string
// that has a body in Base64, even outside a known envelope. The text of that body becomes the string's [Value.Encoded].
// If it has fields, the string becomes the [Value.Own] of an object with those, so that a path leads into it.
//
// It changes the tree of a binary format, so b must not be edited afterwards.
func (b Body) OpenedTree() (*Value, error) {
	tree, err := b.Tree()
	opener := base64Opener{formats: b.formats, bytesLeft: maxDecodedBytes}
	opener.open(tree, maxEnvelopes)
	return tree, cmp.Or(err, opener.err)
}

// base64Opener decodes the Base64 in one tree or text, within the limits of one body.
type base64Opener struct {
	formats   *formats.Formats // those of the body
	bytesLeft int
	err       error // why a body in Base64 was not read
}

func (o *base64Opener) open(v *Value, layersLeft int) {
	if v == nil {
		return
	}
	for _, child := range v.Children {
		o.open(child, layersLeft)
	}
	data := base64Body(v)
	if data == nil {
		return
	}
	if layersLeft == 0 {
		o.err = ErrNotOpened
		return
	}
	inner, ok := o.decode(data)
	if !ok {
		return
	}
	v.Encoded = string(inner.Text)
	if fields, _ := inner.Tree(); fields != nil && fields.Kind == Object { // a text that is no JSON has no fields
		o.open(fields, layersLeft-1)
		own := *v
		v.Kind, v.Own, v.Children = Object, &own, fields.Children
	}
}

// decode reads the bytes that some Base64 encodes as a body, and reports whether they are one.
func (o *base64Opener) decode(data []byte) (inner Body, ok bool) {
	if o.bytesLeft <= 0 {
		o.err = ErrNotOpened
		return Body{}, false
	}
	inner = Decode(&broker.Message{Body: data, Formats: o.formats})
	if inner.Problem != nil && inner.Form() == "" {
		// An id or a key may begin like zlib or MessagePack by chance. The marks of gzip and zstd are too long for that.
		if name := compressionOf(data, ""); name == "gzip" || name == "zstd" {
			o.err = ErrNotOpened
		}
		return Body{}, false
	}
	o.bytesLeft -= len(inner.Text)
	return inner, true
}

// base64Body returns the bytes of a string in Base64 if they begin like a body that needs no schema, and otherwise nil.
func base64Body(v *Value) []byte {
	isText := v.Kind == String || v.Kind == Untyped
	if !isText || len(v.Text) < minBase64Length {
		return nil
	}
	data, err := base64.RawStdEncoding.DecodeString(toStandardBase64.Replace(v.Text))
	if err != nil || len(data) == 0 {
		return nil
	}
	if isPlainText(data) || compressionOf(data, "") != "" || isMsgpackMapCode(data[0]) {
		return data
	}
	return nil
}
