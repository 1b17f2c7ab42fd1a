package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	typeScriptComment = regexp.MustCompile(`(?s:/\*.*?\*/)|//.*`)
	typeScriptBlock   = regexp.MustCompile(`(?m)^(export |declare )?(class|interface) (\w+)([^{]*)(\{\}|\{\n(?s:.*?)\n\})`)
	typeScriptAlias   = regexp.MustCompile(`^(?:export )?type (\w+)(?:<[^>]*>)? = (.*)`)
	typeScriptCall    = regexp.MustCompile(`^(?:export function )?(\w+)(?:<[^(]*>)?\((.*)\)(?:: (.*))?$`)
	typeScriptField   = regexp.MustCompile(`^(?:readonly )?(\w+|"[^"]+"|\[[^\]]+\])(\??): (.*)`)
)

// typeScriptFacts reads the part of TypeScript that index.d.ts uses, and fails on the rest. make check holds the
// package's code to that file.
func typeScriptFacts(t *testing.T, source string) facts {
	r := typeScriptReader{t: t, facts: facts{}}
	source = typeScriptComment.ReplaceAllString(source, "")
	for _, block := range typeScriptBlock.FindAllStringSubmatch(source, -1) {
		name := "node " + block[3]
		r.facts[name] = strings.TrimSpace(block[1] + block[2] + block[4])
		r.addType(name, block[5])
	}
	for _, statement := range splitOutsideBrackets(typeScriptBlock.ReplaceAllString(source, ""), ';') {
		if alias := typeScriptAlias.FindStringSubmatch(statement); alias != nil {
			r.addType("node "+alias[1], alias[2])
		} else if statement != "export {}" {
			r.addMember("node ", statement)
		}
	}
	return r.facts
}

type typeScriptReader struct {
	t     *testing.T
	facts facts
}

// addType gives each alternative and each member a fact of its own, so that a release may add more.
func (r typeScriptReader) addType(name, typ string) {
	alternatives := splitOutsideBrackets(typ, '|')
	for _, one := range alternatives {
		if len(alternatives) > 1 || !strings.HasPrefix(one, "{") || !strings.HasSuffix(one, "}") {
			r.facts[name+" may be "+one] = ""
			continue
		}
		for _, member := range splitOutsideBrackets(one[1:len(one)-1], ';') {
			r.addMember(name+".", member)
		}
	}
}

func (r typeScriptReader) addMember(prefix, member string) {
	if call := typeScriptCall.FindStringSubmatch(member); call != nil {
		r.addCall(prefix+call[1], call[2], call[3])
		return
	}
	name, presence, typ := r.field(member)
	r.facts[prefix+name] = presence
	r.addType(prefix+name, typ)
}

func (r typeScriptReader) addCall(function, parameters, result string) {
	name := function
	for overload := 2; r.facts.has(name + " requires"); overload++ {
		name = fmt.Sprint(function, "#", overload)
	}
	required := 0
	for i, parameter := range splitOutsideBrackets(parameters, ',') {
		_, presence, typ := r.field(parameter)
		r.addType(fmt.Sprint(name, " argument ", i+1), typ)
		if presence == "required" {
			required++
		}
	}
	r.facts[name+" requires"] = fmt.Sprint(required)
	r.addType(name+" result", result)
}

func (r typeScriptReader) field(text string) (name, presence, typ string) {
	field := typeScriptField.FindStringSubmatch(text)
	if field == nil {
		r.t.Fatalf("teach typeScriptFacts to read this: %s", text)
	}
	if field[2] == "?" {
		return field[1], "optional", field[3]
	}
	return field[1], "required", field[3]
}

// splitOutsideBrackets returns the parts that are not empty, each on one line.
func splitOutsideBrackets(text string, separator rune) (parts []string) {
	var depth, from int
	for i, c := range text + string(separator) {
		switch {
		case strings.ContainsRune("([{<", c):
			depth++
		case strings.ContainsRune(")]}>", c) && !strings.HasSuffix(text[:i], "="):
			depth--
		case c == separator && depth == 0:
			parts = append(parts, strings.Join(strings.Fields(text[from:i]), " "))
			from = i + 1
		}
	}
	return slices.DeleteFunc(parts, func(part string) bool { return part == "" })
}

func TestTypeScriptChanges(t *testing.T) {
	const released = "export class App {\n  kind?: 1 | 2;\n  run(hook: () => void, options?: { grace?: string }): void;\n}\n"
	for name, tc := range map[string]struct{ old, with, want string }{
		"new_option":            {"grace?", "rate?: number; grace?", ""},
		"new_alternative":       {"1 | 2", "1 | 2 | 3", ""},
		"new_optional_argument": {"}):", "}, more?: number):", ""},
		"renamed_argument":      {"hook", "callback", ""},
		"lost_alternative":      {"1 | 2", "1", "node App.kind may be 2: removed"},
		"required_option":       {"grace?", "grace", "node App.run argument 2.grace: changed from optional to required"},
		"required_argument":     {"options?", "options", "node App.run requires: changed from 1 to 2"},
		"not_exported":          {"export", "declare", "node App: changed from export class to declare class"},
	} {
		now := typeScriptFacts(t, strings.Replace(released, tc.old, tc.with, 1))
		if got := strings.Join(typeScriptFacts(t, released).changes(now), "\n"); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
