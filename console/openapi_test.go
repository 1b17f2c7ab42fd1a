package console

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
)

// Clients are generated from the document, so each change to it must be seen.
func TestTheOpenAPIDocumentIsUnchanged(t *testing.T) {
	t.Parallel()
	const golden = "testdata/openapi.json"
	var got bytes.Buffer
	if err := json.Indent(&got, doRequest(newHandler(t), "reader", http.MethodGet, "api/v1/openapi.json").Body.Bytes(), "", "\t"); err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile(golden, got.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != strings.ReplaceAll(string(want), "\r\n", "\n") {
		t.Errorf("the document differs from %s: run the test with -update and read the diff", golden)
	}
}

func TestEachOperationHasAnIDOfItsOwn(t *testing.T) {
	t.Parallel()
	ids := map[string]bool{}
	for _, r := range append(routes(), temporaryCopyRoutes()...) {
		if !r.servesAPI {
			continue
		}
		spec := r.spec()
		if spec.id == "" || ids[spec.id] {
			t.Errorf("%s %s needs an id of its own in operations", r.method, r.documentedPath())
		}
		ids[spec.id] = true
		for _, name := range spec.required {
			if !slices.Contains(r.params, name) {
				t.Errorf("%s requires %s, but does not take it", spec.id, name)
			}
		}
	}
	if len(ids) != len(operations) {
		t.Errorf("operations has %d rows for %d routes", len(operations), len(ids))
	}
}

func TestTheOpenAPIDocumentHasTheRoutesOfATemporaryCopy(t *testing.T) {
	t.Parallel()
	document := doRequest(newHandler(t), "reader", http.MethodGet, "api/v1/openapi.json").Body.String()
	for _, path := range []string{`"/copy":{"get"`, `"/copy/refresh":{"post"`} {
		if !strings.Contains(document, path) {
			t.Errorf("it lacks %s", path)
		}
	}
}
