package content

import (
	"encoding/base64"
	"iter"
	"strings"
	"unicode/utf8"
)

// This file reads Base64 wherever it stands in a text, as in a data URL, a token or a mail. It knows none of those
// containers: it decodes each run of Base64 characters, and keeps what is readable. Start at [Base64Texts].

// Base64Text is a text that was found in a run of Base64.
type Base64Text struct {
	Text string
	// Whole is true if Text is all that the run encodes. Otherwise it has the readable fragments, between empty lines. The
	// characters at their edges, or a whole fragment, may then be there by chance.
	Whole bool
}

// Base64Texts returns the texts that the runs of Base64 in text encode, and those that these encode in turn. It leaves
// out fragments of fewer than minFragment bytes. The error is [ErrNotOpened] or nil.
func Base64Texts(text string, minFragment int) ([]Base64Text, error) {
	opener := base64Opener{bytesLeft: maxDecodedBytes}
	var all []Base64Text
	for layer, layersLeft := []Base64Text{{Text: text, Whole: true}}, maxEnvelopes; len(layer) > 0; layersLeft-- {
		next := len(all)
		for _, outer := range layer {
			for _, inner := range opener.readRuns(outer.Text, minFragment, layersLeft) {
				all = append(all, Base64Text{Text: inner.Text, Whole: inner.Whole && outer.Whole})
			}
		}
		layer = all[next:]
	}
	return all, opener.err
}

// readRuns removes one layer of Base64.
func (o *base64Opener) readRuns(text string, minFragment, layersLeft int) (texts []Base64Text) {
	var fragments, data []byte
	for run := range base64Runs(text) {
		// A prefix such as user_ belongs to the run, so the Base64 may begin at any place in a group of four characters.
		for start := range 4 {
			data = decodeRun(data[:0], run[start:])
			plain := o.unpacked(data)
			if start == 0 && readableLength(plain) == len(plain) {
				texts = append(texts, Base64Text{Text: string(appendAsUTF8(nil, plain)), Whole: true})
				break
			}
			fragments = appendFragments(fragments, plain, minFragment)
		}
	}
	if len(fragments) > 0 {
		texts = append(texts, Base64Text{Text: string(fragments)})
	}
	if len(texts) > 0 && layersLeft == 0 {
		o.err = ErrNotOpened
		return nil
	}
	return texts
}

// decodeRun appends the bytes of a run from [base64Runs].
func decodeRun(out, run []byte) []byte {
	if len(run)%4 == 1 { // one character is less than a byte
		run = run[:len(run)-1]
	}
	out, _ = base64.RawStdEncoding.AppendDecode(out, run) // its characters and its length are valid
	return out
}

// unpacked returns the text of data that is compressed or has a byte order mark, and otherwise data.
func (o *base64Opener) unpacked(data []byte) []byte {
	if compressionOf(data, "") == "" && !hasBOM(data) {
		return data
	}
	if inner, ok := o.decode(data); ok {
		return inner.Text
	}
	return data
}

// base64Escapes undoes what JSON, URLs and XML do to the characters of Base64, and to the line breaks between them.
var base64Escapes = func() *strings.Replacer {
	pairs := []string{
		"%2B", "+", "%2b", "+", "%2F", "/", "%2f", "/", "%0A", "\n", "%0a", "\n", "%0D", "", "%0d", "",
		"&#43;", "+", "&#x2B;", "+", "&#x2F;", "/", "&#10;", "\n", "&#xA;", "\n", "&#xa;", "\n", "&#13;", "", "&#xD;", "", "&#xd;", "",
	}
	for _, b := range []string{`\\\\`, `\\`, `\`} { // JSON is often within JSON
		pairs = append(pairs, b+"n", "\n", b+"r", "", b+"t", "\t", b+"/", "/", b+"u002B", "+", b+"u002b", "+", b+"u002F", "/", b+"u002f", "/", b+"u0022", `"`)
	}
	return strings.NewReplacer(pairs...)
}()

// standardBase64 maps the characters of both alphabets to the standard one, and all others to 0.
var standardBase64 = func() (table [256]byte) {
	for _, c := range []byte("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/") {
		table[c] = c
	}
	table['-'], table['_'] = '+', '/'
	return table
}()

// base64Runs yields each long run of Base64 characters, in the standard alphabet and without padding. A run goes on
// after a line break and its indentation. The next run overwrites the last one.
func base64Runs(text string) iter.Seq[[]byte] {
	if strings.ContainsAny(text, `\%&`) {
		text = base64Escapes.Replace(text)
	}
	return func(yield func([]byte) bool) {
		var run []byte
		for rest := text; rest != ""; {
			run, rest = cutRun(run[:0], rest)
			padding := min(2, len(rest)-len(strings.TrimLeft(rest, "=")))
			if len(run)+padding >= minBase64Length && !yield(run) {
				return
			}
			rest = rest[min(1, len(rest)):]
		}
	}
}

// cutRun appends the run with which text begins, which may be empty, and returns the text behind it.
func cutRun(run []byte, text string) (_ []byte, rest string) {
	for text != "" {
		switch c := text[0]; {
		case standardBase64[c] != 0:
			run, text = append(run, standardBase64[c]), text[1:]
		case c == '\r':
			text = text[1:]
		case c == '\n':
			if text = strings.TrimLeft(text[1:], " \t\r"); strings.HasPrefix(text, "\n") { // an empty line
				return run, text
			}
		default:
			return run, text
		}
	}
	return run, ""
}

// firstLatin1Letter is À.
const firstLatin1Letter = 0xc0

// readableLength returns how many bytes at the start of data are text, in UTF-8 or in Latin-1.
func readableLength(data []byte) (n int) {
	for n < len(data) {
		switch c := data[n]; {
		case c >= firstLatin1Letter:
			_, size := utf8.DecodeRune(data[n:]) // 1 if it is not UTF-8
			n += size
		case c >= ' ' && c <= '~', c == '\n', c == '\r', c == '\t':
			n++
		default:
			return n
		}
	}
	return n
}

// appendFragments appends each readable part of data that has at least minLength bytes, and an empty line.
func appendFragments(out, data []byte, minLength int) []byte {
	for len(data) >= max(minLength, 1) {
		n := readableLength(data)
		if n >= minLength {
			out = append(appendAsUTF8(out, data[:n]), "\n\n"...) // the empty line ends a run
		}
		data = data[min(n+1, len(data)):]
	}
	return out
}

// appendAsUTF8 takes each byte that is not UTF-8 for Latin-1.
func appendAsUTF8(out, text []byte) []byte {
	if utf8.Valid(text) {
		return append(out, text...)
	}
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if size == 1 {
			r = rune(text[0])
		}
		out, text = utf8.AppendRune(out, r), text[size:]
	}
	return out
}
