package consumecmd

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// typedSettings describes the file in which a package declares the types of its settings.
type typedSettings struct {
	file, app, queue, end string
	types                 map[string]string // a pattern for each type of flag
}

var (
	typedField = regexp.MustCompile(`(?m)^ +(\w+)\??: (.*)`)
	capital    = regexp.MustCompile(`[A-Z]`)
)

// fields returns the types in one declaration, by the name of their flag.
func (s typedSettings) fields(t *testing.T, declaration string) map[string]string {
	source, err := os.ReadFile("../../../../packages/" + s.file)
	if err != nil {
		t.Fatal(err)
	}
	_, body, _ := strings.Cut(string(source), declaration)
	body, _, _ = strings.Cut(body, s.end)
	fields := map[string]string{}
	if strings.HasPrefix(body, "(Declaration") { // its base class
		fields = s.fields(t, "class Declaration")
	}
	for _, m := range typedField.FindAllStringSubmatch(body, -1) {
		fields[strings.ToLower(capital.ReplaceAllString(strings.ReplaceAll(m[1], "_", "-"), "-$0"))] = m[2]
	}
	return fields
}

func TestThePackagesHaveATypeForEachFlag(t *testing.T) {
	notForPrograms := strings.Fields("queue config stdio http exec worker pass-env")
	notOfConsume := strings.Fields("broker namespace output yes ladder logger store body decoder type") // of all commands, or of the package
	for _, s := range []typedSettings{
		{"python/holdfast_mq/_settings.py", "class AppSettings", "class QueueSettings", "\n\n\n", map[string]string{
			"bool": "^bool", "int": "^int", "float64": "^float", "duration": "^Duration", "string": "^(str|Literal)", "list": "^(Texts|list|Sequence)",
		}},
		{"node/index.d.ts", "interface AppOptions", "interface QueueOptions", "\n}", map[string]string{
			"bool": "^boolean", "int": "^number", "float64": "^number", "duration": "^string", "string": `^(string|")`, "list": `string\[\]`,
		}},
	} {
		ofQueue := map[bool]map[string]string{false: s.fields(t, s.app), true: s.fields(t, s.queue)}
		NewConsume(&cmdutil.Runtime{}).Flags().VisitAll(func(flag *pflag.Flag) {
			if slices.Contains(notForPrograms, flag.Name) {
				return
			}
			kind := flag.Value.Type()
			if _, isList := flag.Value.(pflag.SliceValue); isList || flag.Name == "backoff" {
				kind = "list"
			}
			fields := ofQueue[newQueueFlags("").flags.Lookup(flag.Name) != nil]
			if s.types[kind] == "" || !regexp.MustCompile(s.types[kind]).MatchString(fields[flag.Name]) {
				t.Errorf("%s: --%s is a %s, but its setting has the type %q", s.file, flag.Name, kind, fields[flag.Name])
			}
			delete(fields, flag.Name)
		})
		for _, fields := range ofQueue {
			for name := range fields {
				if !slices.Contains(notOfConsume, name) {
					t.Errorf("%s has a setting for --%s, which is no flag there", s.file, name)
				}
			}
		}
	}
}
