// Package democmd implements holdfast demo and chaos.
package democmd
