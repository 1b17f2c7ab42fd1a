package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestMakeTestRunsTheTestOfEveryMutation(t *testing.T) {
	t.Chdir("../..")
	tests, err := listMutationTests(t.Context())
	if err != nil || len(tests) == 0 {
		t.Fatalf("%d tests, %v", len(tests), err)
	}
	assigned := assignTests(parts, tests)
	for _, test := range tests {
		if findStep(assigned, test) == nil {
			t.Errorf("neither tier can run %+v: name a test on a server of the part %s", test, lossPart)
		}
		if !isDeclared(test) {
			t.Errorf("%s has no test %s: correct the mutation %s in test/mutations", test.Folder, test.Name, test.Mutation)
		}
	}
}

func isDeclared(test mutationTest) bool {
	function, _, _ := strings.Cut(test.Name, "/")
	files, _ := filepath.Glob(filepath.Join(test.Folder, "*_test.go"))
	return slices.ContainsFunc(files, func(file string) bool {
		content, _ := os.ReadFile(file)
		return bytes.Contains(content, []byte("func "+function+"("))
	})
}

func TestThePartLossGetsWhatNoOtherStepRunsWhole(t *testing.T) {
	t.Chdir("../..")
	given := []part{
		{name: lossPart, in: makeTest},
		{in: makeTestAll, steps: []step{{packages: "./..."}}},
		{in: makeTest, steps: []step{{packages: "./...", except: "./outbox", run: "^TestA$|^TestB$/^one$|^TestC$", skip: "^TestC$/^slow$"}}},
	}
	tests := []mutationTest{{Folder: "outbox", Name: "TestA"}, {Folder: "test/console", Name: "TestA"}}
	for name := range strings.FieldsSeq("TestA TestA/x TestA/kafka4 TestB TestB/one TestC TestC/fast TestC/slow/x TestD TestD") {
		tests = append(tests, mutationTest{Folder: "inbox", Name: name})
	}
	var got []string
	for _, s := range assignTests(given, tests)[0].steps {
		got = append(got, s.dir+" "+s.packages+" "+s.run)
	}
	want := []string{" ./outbox ^TestA$", "test/console ./. ^TestA$", " ./inbox ^TestA$/^kafka4$|^TestB$|^TestC$|^TestC$/^slow$/^x$|^TestD$"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestAMutationWhoseTestDidNotRunIsReported(t *testing.T) {
	for name, want := range map[string]struct{ fails, listed bool }{
		"TestA/one": {}, "TestA/renamed": {fails: true}, "TestRenamed": {fails: true}, "TestB/one": {listed: true},
	} {
		w := newEventWriter(&result{})
		w.ended = map[string]string{"TestA": "pass", "TestA/one": "pass", "TestB": "skip"}
		err := w.checkMutationTests([]mutationTest{{Name: name}})
		if (err != nil) != want.fails || (len(w.result.notRun) > 0) != want.listed {
			t.Errorf("%s: %v, not run: %v", name, err, w.result.notRun)
		}
	}
}
