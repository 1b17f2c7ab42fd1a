package schema

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/template"
)

func TestFill_agrees_with_text_template_on_every_migration(t *testing.T) {
	ofStores, _ := filepath.Glob("../../../store/*/migrations/*.sql")
	ofFailures, _ := filepath.Glob("../../../failures/migrations/*.sql")
	if len(ofStores) == 0 || len(ofFailures) == 0 {
		t.Fatal("the migrations have moved")
	}
	values := map[string]string{}
	for name := range strings.FieldsSeq("Aside Bytes Inbox Index Key Leases Marks Outbox Owners Prefix Relays Schema Table Work") {
		values[name] = "$1_" + name
	}
	for _, file := range append(ofStores, ofFailures...) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, postgres := range []string{"yes", ""} {
			values["Postgres"] = postgres
			var want strings.Builder
			if err := template.Must(template.New(file).Parse(string(source))).Execute(&want, values); err != nil {
				t.Fatal(err)
			}
			if got, err := fill(string(source), values); err != nil || got != want.String() {
				t.Errorf("%s, with Postgres %q: %v\n%s", file, postgres, err, got)
			}
		}
	}
}

func TestFill_refuses_what_it_does_not_know(t *testing.T) {
	for _, source := range []string{"{{.Missing}}", "{{if .Missing}}a{{end}}", "{{if .A}}a", "{{range .A}}{{end}}", "{{if .A}}{{if .A}}a{{end}}{{end}}"} {
		if text, err := fill(source, map[string]string{"A": "a"}); err == nil {
			t.Errorf("%s became %q", source, text)
		}
	}
}
