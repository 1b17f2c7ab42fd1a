package columns

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/redact"
)

func TestRowsAreComparedWithoutHiddenValues(t *testing.T) {
	rows := map[int64]Row{}
	for i := range int64(6) {
		rows[i] = Flatten(map[string]any{"amount": i, "order_id": i, "currency": "SEK", "card": redact.Mask, "items": []any{map[string]any{"qty": i / 4}}})
	}
	if got := fmt.Sprint(Differing(rows, 2)); got != "[body.order_id body.items.qty]" {
		t.Error(got)
	}
	if got := fmt.Sprint(*Compare(rows, false)); got != "{6 false [{body.currency [{SEK 6}] 0}] [{body.items.qty [{0 4} {1 2}] 0}]}" {
		t.Error(got)
	}
	if got := Cell(rows[0], "body.card.number"); got != redact.Mask {
		t.Error(got)
	}
	if rows[7] = nil; !Compare(rows, false).Sample {
		t.Error("an unread message must make it a sample")
	}
}

func TestFieldsAreNamedAsInAFilter(t *testing.T) {
	row := Row{"body": `{"lines":[{"sku":"A"},{"sku":"B"}]}`, "body.First name": "Ada"}
	for name, want := range map[string]string{`body."first name"`: "Ada", "body.lines.1.sku": "B", "body.lines.0": `{"sku":"A"}`, "body.lines.2": ""} {
		if got := Cell(row, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func FuzzColumns(f *testing.F) {
	f.Add(`{"a":[{"b":null},[]]}`, "body.a.b, header.X")
	f.Fuzz(func(t *testing.T, body, list string) {
		var tree any
		_ = json.Unmarshal([]byte(body), &tree) // nil is a tree, too
		if differing := Differing(map[int64]Row{1: Flatten(tree), 2: Flatten(tree)}, 4); len(differing) > 0 {
			t.Errorf("equal bodies differ in %q", differing)
		}
		names, _ := Parse(list)
		for _, name := range names {
			Cell(Flatten(tree), name)
		}
	})
}
