// Package consumecmd implements holdfast consume. Package sidecar calls the service.
package consumecmd
