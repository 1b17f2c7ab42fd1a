package failures_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

func TestBodies_of_every_form_are_found_but_not_by_hidden_values(t *testing.T) {
	const dir = "../internal/message/redact/testdata/"
	var all []*broker.Message
	var set descriptorpb.FileDescriptorSet
	err := protojson.Unmarshal([]byte(`{"file":[{"name":"o","messageType":[{"name":"Order","field":[{"name":"order","number":1,"type":9},
		{"name":"card","number":2,"type":9},{"name":"city","number":3,"type":9},{"name":"amount","number":4,"type":5}]}]}]}`), &set)
	descriptors, _ := proto.Marshal(&set)
	path := filepath.Join(t.TempDir(), "order.pb")
	data, _ := os.ReadFile(dir + "bodies.json")
	err = errors.Join(err, os.WriteFile(path, descriptors, 0o600), json.Unmarshal(data, &all))
	schemas, schemaErr := content.WithSchemaFiles(nil, path+"#Order:"+dir+"order.avsc#order:"+dir+"refund.avsc#refund")
	if err = errors.Join(err, schemaErr); err != nil {
		t.Fatal(err)
	}
	onBothDatabases(t, func(s *testStore) {
		s.Store = s.WithFormats(schemas)
		must(s, s.SetPolicy(s.ctx, failures.Policy{Hide: failures.Hiding{Fields: []string{"card"}}}, anna))
		for i, sample := range all[:21] {
			m := parked("orders", "declined", string(sample.Body))
			m.Message.ContentType, m.Message.ContentEncoding = sample.ContentType, sample.ContentEncoding
			s.ingestAndGroup(m)
			order := cmp.Or(map[string]string{"avro-uuid": "3f2b8c1e", "msgpack-int": "7712345"}[sample.ID], fmt.Sprint("ORD-", 70000+i))
			equal(s, sample.ID+" by its order", s.count(failures.Filter(order)), 1)
			equal(s, sample.ID+" by its card", s.count(failures.Filter(fmt.Sprintf("4%015d", i))), 0)
		}
	})
}

func TestBodies_that_a_search_cannot_read_are_counted(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		const truncated = "\x1f\x8b\x08"
		s.ingestAndGroup(parked("orders", "declined", "gold"), parked("orders", "declined", truncated), parked("mail", "declined", truncated))
		for f, want := range map[failures.Filter]int64{"gold": 2, "silver": 2, "qty>1": 2, "gold queue:orders": 1, "gold state:done": 0, "id:x": 0, "": 0} {
			found, err := s.Messages.List(s.ctx, f, failures.Paging{})
			must(s, err)
			equal(s, string(f), found.UnreadableBodies, want)
		}
		found, err := s.Within("mail").Messages.List(s.ctx, "silver", failures.Paging{})
		must(s, err)
		equal(s, "with a role for one queue", found.UnreadableBodies, 1)
	})
}
