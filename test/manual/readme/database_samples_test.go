package readme

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The pages on the outbox and the inbox show excerpts of the samples that test/packages runs.
func TestTheOutboxAndTheInboxQuoteTestedSamples(t *testing.T) {
	pages := pageText(t, "docs/outbox/outbox.md") + pageText(t, "docs/outbox/inbox.md")
	for language, fence := range map[string]string{"python": "python", "node": "js"} {
		tested := pageText(t, "docs/consume/"+language+".md")
		examples, err := filepath.Glob(filepath.Join(root, "examples", language, "*.*"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range examples {
			tested += pageText(t, filepath.Join("examples", language, filepath.Base(file)))
		}
		tested += pageText(t, "test/packages/testdata/clients/clients."+strings.Replace(fence, "python", "py", 1))
		samples := regexp.MustCompile("(?s)```"+fence+"\n(.*?)```").FindAllStringSubmatch(pages, -1)
		if len(samples) == 0 {
			t.Errorf("the pages have no sample for %s", language)
		}
		for _, sample := range samples {
			for line := range strings.Lines(sample[1]) {
				if line = strings.TrimSpace(line); !strings.Contains(tested, line) {
					t.Errorf("no tested sample for %s has %q", language, line)
				}
			}
		}
	}
}
