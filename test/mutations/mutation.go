package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
)

// mutation is one way to break Holdfast, and the test that must notice it.
type mutation struct {
	name string
	part string // of Holdfast, which the flag -part selects
	harm string // what the broken program does

	// In file, the text from must occur exactly once. It is replaced by to. Change the body of a function, or the value
	// of a string constant: any other change to Go costs a compilation of its own.
	file, from, to string

	// test is the whole name of a test or a subtest in the folder pkg.
	// make test or make test-servers runs it, unless it needs RocketMQ or a cluster.
	pkg, test string

	needsCluster bool // of brokers
}

// outcome is what came of a mutation. The set is closed.
type outcome string

const (
	caught   outcome = "caught"
	survived outcome = "SURVIVED"
	unproven outcome = "ERROR" // the run says nothing about the test
)

type result struct {
	mutation
	outcome outcome
	details string
}

func score(results []result) string {
	return fmt.Sprintf("%d of %d mutations caught", countCaught(results), len(results))
}

func countCaught(results []result) (n int) {
	for _, r := range results {
		if r.outcome == caught {
			n++
		}
	}
	return n
}

// apply returns the broken content of the mutation's file.
func (m mutation) apply(root string) ([]byte, error) {
	source, err := os.ReadFile(filepath.Join(root, m.file))
	if n := bytes.Count(source, []byte(m.from)); err == nil && n != 1 {
		err = fmt.Errorf("%s has this text %d times, not once:\n%s", m.file, n, m.from)
	}
	if err != nil {
		return nil, fmt.Errorf("mutation %s no longer applies: %w\nChange it in test/mutations/list_*.go so that it does the same harm: %s\n"+
			"Then check it with: go run ./test/mutations %[1]s", m.name, err, m.harm)
	}
	return bytes.Replace(source, []byte(m.from), []byte(m.to), 1), nil
}
