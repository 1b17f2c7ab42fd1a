//go:build servers

package bodies

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/triage"
)

// checkPath uses a path to a field with the value 4242 in a filter, its negation, a flag, a column, a rule and an erasure.
func checkPath(t *testing.T, m *broker.Message, path string) {
	t.Helper()
	m.Headers = map[string]any{"x-exception-message": "no customer 4242"}
	store, find := storeWith(t, m)
	field := "body." + path
	selected, _ := find(field + "=4242")
	others, _ := find("NOT " + field + "=4242")
	if len(selected) != 1 || len(others) != 0 {
		t.Errorf("%s selects %v, and its negation %v", field, selected, others)
	}
	condition, err := triage.ParseCondition(path + "=4242")
	must(t, err)
	if !(triage.Selection{Fields: []triage.Condition{condition}}).Match(&broker.Stored{Message: m}, time.Now()) {
		t.Errorf("--field %s selects nothing", path)
	}
	rows, _, err := store.Messages.Sample(t.Context(), "")
	must(t, err)
	if cell := columns.Cell(rows[1], field); cell != "4242" {
		t.Errorf("the column %s is %q", field, cell)
	}

	must(t, store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{path}}}, anna))
	rows, _, err = store.Messages.Sample(t.Context(), "")
	must(t, err)
	if strings.Contains(fmt.Sprint(rows), "4242") {
		t.Errorf("the rule %s leaves %v", path, rows)
	}

	must(t, store.CatchUp(t.Context()))
	erased, err := store.Erase(t.Context(), failures.ErasureRequest{Field: field, Value: "4242"}, "", anna)
	must(t, err)
	if len(erased.Messages) != 1 {
		t.Errorf("%s erases %v", field, erased.Messages)
	}
}

func TestFormats_let_a_path_leave_out_the_root_of_XML(t *testing.T) {
	order := func() *broker.Message {
		return &broker.Message{ID: "m", Body: []byte(`<s:order xmlns:s="urn:shop"><no>1</no><customer><no kind="a">4242</no></customer></s:order>`)}
	}
	checkPath(t, order(), "order.customer.no")
	checkPath(t, order(), "customer.no")

	_, find := storeWith(t, order())
	for text, want := range map[string]int{"body.no=1": 1, "body.no=4242": 0, "no=1": 1, "no=4242": 1} {
		if selected, _ := find(text); len(selected) != want {
			t.Errorf("%s selects %v", text, selected)
		}
	}
}

func TestFormats_let_a_path_have_the_JSON_names_of_protobuf(t *testing.T) {
	var set descriptorpb.FileDescriptorSet
	must(t, prototext.Unmarshal([]byte(`file {name: "c.proto" syntax: "proto3"
		message_type {name: "Claim" field {name: "policy_holder" number: 1 type: TYPE_MESSAGE type_name: ".Party"}}
		message_type {name: "Party" field {name: "tax_number" number: 1 type: TYPE_STRING}}}`), &set))
	schemas := loadSchemas(t, &set, avroSchema)
	for _, path := range []string{"policy_holder.tax_number", "policyHolder.taxNumber"} {
		checkPath(t, &broker.Message{ID: "m", ContentType: "application/protobuf; type=Claim", Formats: schemas, Body: []byte("\x0a\x06\x0a\x044242")}, path)
	}
}

func TestFormats_let_a_path_have_the_json_name_of_a_field(t *testing.T) {
	var set descriptorpb.FileDescriptorSet
	must(t, prototext.Unmarshal([]byte(`file {name: "c.proto" syntax: "proto3"
		message_type {name: "Party" field {name: "tax_number" json_name: "ssn" number: 1 type: TYPE_STRING}}}`), &set))
	schemas := loadSchemas(t, &set, avroSchema)
	for _, path := range []string{"ssn", "tax_number", "taxNumber"} {
		checkPath(t, &broker.Message{ID: "m", ContentType: "application/protobuf; type=Party", Formats: schemas, Body: []byte("\n\x044242")}, path)
	}
}

func wantIncompleteIf(t *testing.T, isIncomplete bool, err error) {
	t.Helper()
	if !isIncomplete {
		must(t, err)
	} else if !errors.Is(err, failures.ErrIncomplete) {
		t.Errorf("the erasure has left a message unchecked, and returns %v", err)
	}
}

func TestFormats_erase_no_longer_name(t *testing.T) {
	for value, c := range map[string]struct {
		longer   string
		doubtful int64
	}{"王伟": {"王伟明", 1}, "김민": {"김민수", 1}, "राम": {"रामेश", 1}, "Արա": {"Արամ", 0}} {
		store, _ := storeWith(t, &broker.Message{Body: fmt.Appendf(nil, `{"name":%+q}`, value)}, &broker.Message{Body: fmt.Appendf(nil, `{"name":%q}`, c.longer)})
		erased, err := store.Erase(t.Context(), failures.ErasureRequest{Value: value}, "", anna)
		wantIncompleteIf(t, c.doubtful > 0, err)
		if !slices.Equal(erased.Messages, []int64{1}) || erased.Unreadable != c.doubtful {
			t.Errorf("%s: %+v", value, erased)
		}
	}
}
