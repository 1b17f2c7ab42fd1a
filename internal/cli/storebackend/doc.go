// Package storebackend gives commands one interface to the failure store, over its database or the API of a console.
package storebackend
