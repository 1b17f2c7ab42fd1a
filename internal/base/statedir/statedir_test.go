package statedir

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func TestCreate_falls_back_only_if_no_folder_is_named(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LOCALAPPDATA", "")
	for _, c := range []struct{ named, home, want string }{
		{filepath.Join(dir, "named"), dir, "named/holdfast"},
		{"", dir, ".local/state/holdfast"},
		{"relative", dir, ".local/state/holdfast"},
		{"", file, "holdfast-data"},
		{"", "", "holdfast-data"},
	} {
		t.Setenv("XDG_STATE_HOME", c.named)
		t.Setenv("HOME", c.home)
		if got, err := Create(""); err != nil || got != filepath.Join(dir, c.want) {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
	t.Setenv("XDG_STATE_HOME", file)
	if got, err := Create(""); err == nil || !strings.Contains(err.Error(), "XDG_STATE_HOME") {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestAdd_gives_no_sum_twice(t *testing.T) {
	folder := t.TempDir()
	var sums sync.Map
	var adding sync.WaitGroup
	for range 8 {
		adding.Go(func() {
			for range 10 {
				sum, err := Add(folder, "n", 3)
				if _, twice := sums.LoadOrStore(sum, true); twice || err != nil {
					t.Errorf("got %d, %v", sum, err)
				}
			}
		})
	}
	adding.Wait()
	if sum, err := Add(folder, "n", 1); sum != 241 || err != nil {
		t.Errorf("got %d, %v", sum, err)
	}
}
