// Command mutations tests the tests. It breaks Holdfast on purpose, one way at a time, and checks that a test fails.
// The tree is never changed: the compiler gets the broken files through an overlay.
//
// Run it from the root of the tree, with the services running:
//
//	make mutations                            all of them
//	go run ./test/mutations NAME...           only these, with the output of their tests
//	go run ./test/mutations -part outbox      those whose part matches this regular expression, in any case
//	go run ./test/mutations -file ^broker/    those whose file matches
//	go run ./test/mutations -pkg ^test/kafka  those whose test is in a folder that matches
//	go run ./test/mutations -shard 2/6        every sixth, beginning with the second
//
// It exits with 0 only if every mutation was caught. The output of each test is in test-logs/mutations.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

const (
	logDir    = "test-logs/mutations"
	listFiles = "test/mutations/list_*.go"
)

// choice selects the mutations that meet all its conditions.
type choice struct {
	names           []string
	part, file, pkg string // regular expressions
	shard           shard
}

func main() {
	var c choice
	flag.StringVar(&c.part, "part", "", "run the mutations whose part matches this `regexp`")
	flag.StringVar(&c.file, "file", "", "run the mutations whose file matches this `regexp`")
	flag.StringVar(&c.pkg, "pkg", "", "run the mutations whose test is in a folder that matches this `regexp`")
	flag.Func("shard", "run only share `I/N` of the mutations, such as 2/6", c.shard.set)
	tests := flag.Bool("tests", false, "print the tests that make test and make test-servers must run as JSON, and run nothing")
	flag.Parse()
	c.names = flag.Args()
	var err error
	if *tests {
		err = printRequiredTests()
	} else {
		err = run(c)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutations:", err)
		os.Exit(1)
	}
}

// printRequiredTests is for test/runner.
func printRequiredTests() error {
	var tests []map[string]string
	for _, m := range mutations {
		if m.pkg != "test/rocketmq" && !m.needsCluster {
			tests = append(tests, map[string]string{"Mutation": m.name, "Folder": m.pkg, "Name": m.test})
		}
	}
	return json.NewEncoder(os.Stdout).Encode(tests)
}

func run(c choice) error {
	chosen, err := c.choose(mutations)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(logDir, 0o755); err != nil {
		return err
	}
	fmt.Println("Compiling.")
	t, err := newTester(chosen)
	if err != nil {
		return err
	}
	defer t.close()
	var results []result
	for _, m := range chosen {
		began := time.Now()
		r := t.try(m)
		results = append(results, r)
		fmt.Printf("%-8s %4.0fs  %-36s  %s (%s)\n", r.outcome, time.Since(began).Seconds(), m.name, m.test, m.pkg)
		if len(c.names) > 0 || r.outcome != caught {
			fmt.Println(r.details)
		}
		if err := os.WriteFile(filepath.Join(logDir, m.name+".txt"), []byte(r.details), 0o644); err != nil {
			return err
		}
	}
	if countCaught(results) < len(results) {
		return errors.New(score(results))
	}
	fmt.Println(score(results))
	return nil
}

func (c choice) choose(all []mutation) (chosen []mutation, err error) {
	for _, name := range c.names {
		if !slices.ContainsFunc(all, func(m mutation) bool { return m.name == name }) {
			return nil, fmt.Errorf("no mutation is named %q: see %s", name, listFiles)
		}
	}
	part, partErr := regexp.Compile("(?i)" + c.part)
	file, fileErr := regexp.Compile(c.file)
	pkg, pkgErr := regexp.Compile(c.pkg)
	if err := errors.Join(partErr, fileErr, pkgErr); err != nil {
		return nil, err
	}
	for i, m := range all {
		named := len(c.names) == 0 || slices.Contains(c.names, m.name)
		if named && c.shard.has(i) && part.MatchString(m.part) && file.MatchString(m.file) && pkg.MatchString(m.pkg) {
			chosen = append(chosen, m)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("no mutation matches: see %s", listFiles)
	}
	return chosen, nil
}
