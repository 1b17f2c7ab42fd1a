// Package packages installs the built packages for Python and Node outside the tree, and runs programs with them.
package packages
