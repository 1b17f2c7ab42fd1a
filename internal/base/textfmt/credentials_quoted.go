package textfmt

import (
	"regexp"
	"slices"
	"strings"
)

var (
	// valueWithoutSign follows its name in a sentence, or in a pair.
	valueWithoutSign = regexp.MustCompile(`^(?:\\*["'], ?b?\\*["']|(?: provided| given| received| used):? ["']?| \\*["']| )([\w.~+/=!@$%^&*-]*[\w=!])`)

	// ordinaryName is a field's name, or a UUID.
	ordinaryName = regexp.MustCompile(`^(?:[a-z]+\d*(?:[_-][a-z]+\d*)+|[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12})$`)
)

// findWithoutSign takes only a value that looks generated, since nothing else ties it to the name before it. A secret in a
// sentence is mostly the name of one.
func findWithoutSign(text, lower string) (spans []Span) {
	for _, end := range []string{"password", "token", "key"} {
		for at := range indexes(lower, end) {
			start := at + len(end)
			value := valueWithoutSign.FindStringSubmatchIndex(text[start:])
			if value == nil {
				continue
			}
			s := Span{start + value[2], start + value[3]}
			name := assignment{nameEnd: end, before: lower[max(0, at-maxNameContext):at]}
			if isGeneratedWord(s.of(text)) && name.namesCredential() {
				spans = append(spans, s)
			}
		}
	}
	return spans
}

func isGeneratedWord(value string) bool {
	isSetting := strings.Contains(strings.TrimRight(value, "="), "=")
	return looksRandom(value) && !isSetting && !ordinaryName.MatchString(value)
}

// rejectedInput is how Pydantic reports a field: its name, and its value in the next line.
var rejectedInput = regexp.MustCompile(`(\w+)(?:\n|\\n) +[^\n]*?input_value=(?:b?['"]([^\n]*?)['"]|[^\n]*?), input_type=`)

func findRejectedInputs(text, lower string) (spans []Span) {
	if !strings.Contains(text, "input_value=") {
		return nil
	}
	for _, at := range rejectedInput.FindAllStringSubmatchIndex(lower, -1) {
		if at[4] < at[5] && endsInCredentialName(lower[at[2]:at[3]]) {
			spans = append(spans, Span{at[4], at[5]})
		}
	}
	return spans
}

func endsInCredentialName(name string) bool {
	return slices.ContainsFunc(nameEnds, func(end string) bool {
		before, has := strings.CutSuffix(name, end)
		return has && (&assignment{nameEnd: end, before: before}).namesCredential()
	})
}
