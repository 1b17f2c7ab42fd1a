// Package compat tests that a program which follows the last release's user docs works with this tree. The user docs are
// the README, docs without docs/dev, examples, and the Example functions of the public Go packages. They come from Git, so
// this package has no copy of them.
//
// Whole programs run, and are judged by their effect. What cannot run alone, such as a fragment of Go, a command line or
// a part of a settings file, must name only things that still exist. Each check returns its findings as lines of text.
// A finding fails the test, unless it belongs to one of the deliberate breaks in compat_test.go.
package compat

//test:servers packages rabbitmq4 postgres busy
