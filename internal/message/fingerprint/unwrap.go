package fingerprint

import (
	"html"
	"regexp"
	"strings"
)

// stripSidecarPrefix returns a service's own text: its HTTP response, or the end of its stderr.
func stripSidecarPrefix(text string) (said string, program bool) {
	var end string
	switch {
	case strings.HasPrefix(text, "the command "):
		end = ": "
	case strings.HasPrefix(text, "the worker ended ("):
		end = "): "
	default:
		return strings.TrimPrefix(text, "HTTP 500 Internal Server Error: "), false
	}
	if _, output, ok := strings.Cut(text, end); ok {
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

// jsonUnescaper undoes what JSON does to a stack: services answer with one in a field, or with a list of its lines.
var jsonUnescaper = strings.NewReplacer(`\n","`, "\n", `\n", "`, "\n", `\r`, "", `\n`, "\n", `\t`, "\t", `\"`, `"`, `":"`, "\n")

// fieldName begins a line of indented JSON.
var fieldName = regexp.MustCompile(`^("[^"]*") ?: `)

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
	var said strings.Builder
	for l := range strings.Lines(text) {
		said.WriteString(fieldName.ReplaceAllString(strings.TrimSpace(l), "$1:"))
	}
	return said.String()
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
	if !strings.Contains(first, "<") { // spares most texts the slow search
		return text
	}
	at := htmlPage.FindStringIndex(first)
	if at == nil {
		return text
	}
	var said strings.Builder
	for _, p := range htmlParagraph.FindAllStringSubmatch(text, -1) {
		said.WriteString(html.UnescapeString(htmlTag.ReplaceAllString(htmlWhitespace.Replace(p[1]), "")) + " ")
	}
	if strings.TrimSpace(said.String()) == "" {
		return text
	}
	return strings.TrimSpace(first[:at[0]] + said.String())
}

// pageTitle replaces the first line of a web page without paragraphs, which is the same for all pages.
func pageTitle(line, text string) string {
	if !hasAnyPrefix(line, "<!doctype", "<!DOCTYPE", "<html") || !strings.Contains(text, "<title>") {
		return line
	}
	return oneLine(before(after(text, "<title>"), "<"), maxTitle)
}
