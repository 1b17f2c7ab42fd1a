package readme

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
)

// isPointer reports whether a page only says where its text has moved. Such pages lie beside the index.
func isPointer(name string) bool {
	return path.Dir(name) == "docs" && path.Ext(name) == ".md" && name != "docs/README.md"
}

func pagesMatching(t *testing.T, pattern string) []string {
	t.Helper()
	names, err := fs.Glob(os.DirFS(root), pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no pages match %s: %v", pattern, err)
	}
	return names
}

func TestThePagesThatReleasesCiteExist(t *testing.T) {
	const list = "test/readme/testdata/released_pages.txt"
	targets := linkTargets(list, pageText(t, list))
	if len(targets) < 40 {
		t.Errorf("only %d pages are listed", len(targets))
	}
	for _, target := range targets {
		if !linkResolves(os.DirFS(root), target) {
			t.Errorf("a release cites %s, which is gone", target)
		}
	}
}

func TestAPageBesideTheIndexIsOneLineWithALink(t *testing.T) {
	for _, name := range pagesMatching(t, "docs/*.md") {
		if !isPointer(name) {
			continue
		}
		text := pageText(t, name)
		if strings.Count(text, "\n") != 1 || len(linkTargets(name, text)) == 0 {
			t.Errorf("%s must point to a page in a folder, and say nothing else", name)
		}
	}
}
