package app

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGather_only_mentions_the_database_of_another_program(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "shop.db")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, url := range []string{"sqlite:" + file, "sqlite:" + file + ".gone", "oracle://u:secret@127.0.0.1/shop"} {
		cfg := GatherConfig{Management: strings.Replace(api.URL, "//", "//u:p@", 1), Store: StoreConfig{URL: url}, StoreOptional: true}
		f, err := Gather(t.Context(), cfg)
		if err != nil || f.Store != nil || len(f.Missed) > 0 || len(f.Blind) != 1 || strings.Contains(f.Blind[0], "secret") {
			t.Errorf("%s: %+v, %v", url, f, err)
		}
		cfg.StoreOptional = false
		if f, err = Gather(t.Context(), cfg); err == nil && f.Store == nil && len(f.Missed) == 0 {
			t.Errorf("%s was chosen, and is left out", url)
		}
	}
}
