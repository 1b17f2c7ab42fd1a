// Command mutations tests the tests. It breaks Holdfast on purpose, one way at a time, and checks that a test fails.
// The tree is never changed: the compiler gets each broken file through an overlay.
//
// Run it from the root of the tree, with the services running:
//
//	make mutations                    all of them; writes docs/dev/mutations.md
//	go run ./test/mutations NAME...   only these, with the output of their tests
//
// It exits with 0 only if every mutation was caught.
package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "mutations:", err)
		os.Exit(1)
	}
}

func run(names []string) error {
	chosen, err := choose(names)
	if err != nil {
		return err
	}
	var results []result
	for _, m := range chosen {
		r := m.try()
		results = append(results, r)
		fmt.Printf("%-8s  %-25s  %s (%s)\n", r.outcome, m.name, m.test, m.pkg)
		if len(names) > 0 || r.outcome != caught {
			fmt.Println(r.details)
		}
	}
	if len(names) == 0 {
		if err := os.WriteFile(pagePath, page(results), 0o644); err != nil {
			return err
		}
	}
	if countCaught(results) < len(results) {
		return errors.New(score(results))
	}
	fmt.Println(score(results))
	return nil
}

// choose returns the mutations with these names. Without names it returns all.
func choose(names []string) (chosen []mutation, err error) {
	if len(names) == 0 {
		return mutations, nil
	}
	for _, name := range names {
		i := slices.IndexFunc(mutations, func(m mutation) bool { return m.name == name })
		if i < 0 {
			return nil, fmt.Errorf("no mutation is named %q: %s lists them", name, pagePath)
		}
		chosen = append(chosen, mutations[i])
	}
	return chosen, nil
}
