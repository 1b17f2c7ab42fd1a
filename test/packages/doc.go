// Package packages installs the built packages for Python and Node outside the tree, and runs programs with them.
//
// The samples of each language's pages are joined into one service, as a reader would, and the service's own tables
// judge. A new sample with a handler joins by itself, and testdata/joined has what the samples leave to the reader. A
// database client that the manual names needs a row in inbox_test.go.
package packages

//test:servers packages rabbitmq4 kafka4 postgres mariadb busy
//test:slow rabbitmq4.2 mysql
