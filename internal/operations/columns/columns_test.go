package columns

import (
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

func TestRowsAreComparedWithoutHiddenValues(t *testing.T) {
	rows := map[int64]Row{}
	for i := range int64(6) {
		tree, _ := content.Body{Text: fmt.Appendf(nil, `{"amount":%d,"order_id":%d,"currency":"SEK","card":%q,"items":[{"qty":%d}]}`, i, i, redact.Mask, i/4)}.Tree()
		rows[i] = flatten(tree)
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

func TestCredentialsAreShownOnlyOnRequest(t *testing.T) {
	rows := map[int64]Row{}
	for i := range int64(4) {
		rows[i] = Row{"body.password": "hunter2", "body.user.resetToken": fmt.Sprint(i), "body.qty": fmt.Sprint(i)}
	}
	if got := fmt.Sprint(Differing(rows, 3), Compare(rows, false)); got != "[body.qty] <nil>" {
		t.Error(got)
	}
	if got := Cell(rows[0], "body.password"); got != "hunter2" {
		t.Error(got)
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
		tree, _ := content.Body{Text: []byte(body)}.Tree() // nil is a tree, too
		if differing := Differing(map[int64]Row{1: flatten(tree), 2: flatten(tree)}, 4); len(differing) > 0 {
			t.Errorf("equal bodies differ in %q", differing)
		}
		names, _ := Parse(list)
		for _, name := range names {
			Cell(flatten(tree), name)
		}
	})
}
