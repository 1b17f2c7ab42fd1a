// Package compat tests that programs written for a release work with this tree: see docs/run/upgrades.md.
//
// Each folder in testdata/releases has the API of one release, and exceptions.txt lists the accepted differences.
// It is a module of its own, so that Holdfast's users do not depend on apidiff.
package compat
