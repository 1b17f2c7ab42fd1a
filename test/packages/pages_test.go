//go:build servers && unix

package packages

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	firstHandlers = map[language]sample{python: claimSample(python, "shipping order"), node: claimSample(node, "shipping order")}
	firstCommands = map[language]sample{python: claimSample(python, "python app.py"), node: claimSample(node, "node app.js")}

	// Slow tests run these.
	pipInstall       = claimSample(python, "pip install")
	npmInstall       = claimSample(node, "make -C")
	severalPlatforms = claimSample(node, "./vendor/")
)

func TestEachSampleOfThePagesHasATest(t *testing.T) {
	claims := slices.Clone(claimedSamples)
	must(t, filepath.WalkDir("testdata", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		for _, match := range sampleMarker.FindAllStringSubmatch(readFile(t, path), -1) {
			claims = append(claims, sample{languageOf(path), match[3]})
		}
		return nil
	}))
	claimed := map[string]bool{}
	for _, claim := range claims {
		claimed[claim.text(t)] = true
	}
	for _, l := range []language{python, node} {
		for _, text := range samplesOf(t, l) {
			if !claimed[text] && !partOfService.MatchString(text) {
				t.Errorf("no test runs this sample of %s.md; see samples_test.go:\n%s", l.name, text)
			}
		}
	}
}

var recipeFunction = regexp.MustCompile(`(?:def|function) \w+\(`)

func TestEachRecipeHasATest(t *testing.T) {
	for _, l := range []language{python, node} {
		programs := readFile(t, "testdata/clients/pool"+l.extension)
		for _, function := range recipeFunction.FindAllString(recipesOf(t, l), -1) {
			if !strings.Contains(programs, "body of: "+function) {
				t.Errorf("no test runs %q of the recipes for %s", function, l.name)
			}
		}
	}
}

func TestFirstExampleIsInTheManual(t *testing.T) {
	for l, first := range firstHandlers {
		if first.text(t) != readFile(t, "../../examples/"+l.name+"/app"+l.extension) {
			t.Errorf("docs/consume/%s.md has another example", l.name)
		}
	}
}
