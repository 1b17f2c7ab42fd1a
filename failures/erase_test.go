package failures_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

const erasedValue = "c42@example.com"

var erasedPattern = regexp.MustCompile(`[^b]c42@example`)

func eraseCustomer(s *testStore, stored func() string) {
	must(s, s.SetPolicy(s.ctx, failures.Policy{Hide: failures.Hiding{Fields: []string{"to"}}}, anna))
	s.ingestAndGroup(parked("orders", "no user "+erasedValue, noBody), parked("orders", "no", `{"to":"C42\u0040example.com"}`),
		parked("orders", "no", base64.StdEncoding.EncodeToString([]byte(`{"to":"c42@example.com"}`))),
		parked("orders", "no", "c421@example.com abc42@example.com"))
	must(s, s.Groups.Annotate(s.ctx, s.groups(noFilter)[0].ID, failures.Annotation{Note: new("ask " + erasedValue)}, failures.Act{By: "anna", Why: "for " + erasedValue}))
	s.discard(erasedValue)
	open := s.plan(failures.Request{Kind: failures.Discard})
	e, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Value: erasedValue})
	must(s, err)
	equal(s, "the preview", []any{e.Messages, e.Cancelled, erasedPattern.MatchString(stored())}, []any{[]int64{1, 2, 3}, []int64{open.ID}, true})
	for range 2 {
		_, err = s.Erase(s.ctx, failures.ErasureRequest{Value: erasedValue}, "", failures.Act{By: "anna", Why: "for " + erasedValue})
		must(s, err)
		equal(s, "what is left", []any{s.count("state:all"), erasedPattern.MatchString(stored())}, []any{int64(1), false})
	}
	equal(s, "the log is protected", s.execSQL(`UPDATE {audit} SET why = ''`) != nil, true)
}

func TestErase_leaves_nothing_in_the_SQLite_files(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.db")
	eraseCustomer(newTestStore(t, openSQLite(t, sqlite.Config{Path: path})), func() string {
		file, err := os.ReadFile(path)
		must(t, err)
		log, err := os.ReadFile(path + "-wal")
		must(t, err)
		return string(file) + string(log)
	})
}
