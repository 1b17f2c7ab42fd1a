// Package sheets is empty.
//
// Deprecated: Its tests are in test/runbooks.
package sheets
