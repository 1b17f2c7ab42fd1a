// Package packages has no Go code of its own. Its test runs the unit tests of the packages for Python and Node.
package packages
