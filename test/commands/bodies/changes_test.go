//go:build servers

package bodies

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
)

func TestFormats_are_changed_as_their_libraries_would_write_them(t *testing.T) {
	changes, err := patch.Parse([]string{
		"body.order.paid=true", "body.order.state=SHIPPED", "body.order.tenant=west", "body.order.at=2027-01-02T00:00:00Z",
		"remove body.order.lines.0", "body.order.lines.qty=7",
	})
	must(t, err)
	random := rand.New(rand.NewPCG(*seed, 0))
	for _, f := range loadFormats(t) {
		message := func(o record) *broker.Message {
			body, err := f.write(o)
			must(t, err)
			return &broker.Message{ContentType: f.contentType, Body: body, Formats: f.schemas}
		}
		for range 20 {
			o := randomRecord(random)
			o.lines = []int{0, 1, 2}
			edited, err := changes.Apply(&broker.Stored{Message: message(o)}, redact.Rules{})
			must(t, err)
			o.paid = true
			o.state = "SHIPPED"
			o.tenant = "west"
			o.at = time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC)
			o.lines = []int{7, 7}
			got := edited.Message
			want := message(o)
			unordered := slices.Contains([]string{"msgpack", "protobuf"}, f.name)
			if !bytes.Equal(got.Body, want.Body) && (!unordered || content.Decode(got).BinaryTree().String() != content.Decode(want).BinaryTree().String()) {
				t.Fatalf("%s: got\n%q, want\n%q", f.name, got.Body, want.Body)
			}
		}
	}
}
