package fingerprint

import (
	"html"
	"regexp"
	"strings"
)

// Holdfast's sidecar hands messages to a user's program or HTTP service. If that fails, the error is its output or its
// answer, after a prefix of the sidecar. The answer may be JSON or a web page, with a stack trace inside. This file
// takes off those layers.

// stripSidecarPrefix returns the end of a program's stderr, or the body of an answer with status 500, without the
// sidecar's words before it. Any other text stays as it is.
func stripSidecarPrefix(text string) (ownText string, isProgramOutput bool) {
	var prefixEnd string
	switch {
	case strings.HasPrefix(text, "the command "):
		prefixEnd = ": "
	case strings.HasPrefix(text, "the worker ended ("):
		prefixEnd = "): "
	default:
		return strings.TrimPrefix(text, "HTTP 500 Internal Server Error: "), false
	}
	if _, output, ok := strings.Cut(text, prefixEnd); ok {
		return output, true
	}
	return text, true
}

// plainTrace takes a stack trace out of JSON or a web page.
func plainTrace(text string) string {
	if containsAny(text, `\n `, `\n\t`) && !hasStack(text) {
		text = jsonUnescaper.Replace(compactJSON(text))
	}
	return strings.ReplaceAll(htmlText(text), "\r\n", "\n")
}

// jsonUnescaper undoes what JSON does to a stack trace. Services answer with one in a string field, or with a list of
// its lines. It also starts a new line at each string value, so that the trace's first line stands alone.
var jsonUnescaper = strings.NewReplacer(`\n","`, "\n", `\n", "`, "\n", `\r`, "", `\n`, "\n", `\t`, "\t", `\"`, `"`, `":"`, "\n")

// indentedJSONKey matches the key that begins a line of indented JSON, such as `"error" : `.
var indentedJSONKey = regexp.MustCompile(`^("[^"]*") ?: `)

// compactJSON puts indented JSON on one line. Any other text stays as it is.
func compactJSON(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	first = strings.TrimSpace(first)
	object := strings.HasSuffix(first, "{") && strings.HasSuffix(text, "\n}")
	list := strings.HasSuffix(first, "[") && strings.HasSuffix(text, "\n]")
	isIndentedJSON := object || list
	if !isIndentedJSON || hasStack(text) {
		return text
	}
	var compact strings.Builder
	for l := range strings.Lines(text) {
		compact.WriteString(indentedJSONKey.ReplaceAllString(strings.TrimSpace(l), "$1:"))
	}
	return compact.String()
}

var (
	htmlPage       = regexp.MustCompile(`(?i)<!doctype html|<html`)
	htmlParagraph  = regexp.MustCompile(`(?is)<(?:p|pre)(?: [^>]*)?>(.*?)(?:</p|$)`)
	htmlTag        = regexp.MustCompile(`<[^>]*>`)
	htmlWhitespace = strings.NewReplacer("<br>", "\n", "&nbsp;", " ")
)

// htmlText returns the paragraphs of a web page, because its beginning is the same for every error. Any other text
// stays as it is.
func htmlText(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	if !strings.Contains(first, "<") { // avoids the slow search for most texts
		return text
	}
	at := htmlPage.FindStringIndex(first)
	if at == nil {
		return text
	}
	var paragraphs strings.Builder
	for _, p := range htmlParagraph.FindAllStringSubmatch(text, -1) {
		paragraphs.WriteString(html.UnescapeString(htmlTag.ReplaceAllString(htmlWhitespace.Replace(p[1]), "")) + " ")
	}
	if strings.TrimSpace(paragraphs.String()) == "" {
		return text
	}
	return strings.TrimSpace(first[:at[0]] + paragraphs.String())
}

// pageTitle returns the <title> of a web page without paragraphs, in place of its first line, which is the same for all
// pages. It returns any other line as it is.
func pageTitle(line, text string) string {
	if !hasAnyPrefix(line, "<!doctype", "<!DOCTYPE", "<html") || !strings.Contains(text, "<title>") {
		return line
	}
	return oneLine(before(after(text, "<title>"), "<"), maxTitle)
}
